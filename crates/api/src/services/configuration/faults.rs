//! Collects the refusals of a check, each with its place in the configuration.

use cluster_grpc::admin;
use tonic::Status;

use crate::reason;

/// Further faults are not reported.
const FAULTS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Faults(Vec<admin::ConfigurationFault>);

impl Faults {
    pub(super) fn add(&mut self, table: &[&str], refusal: &Status) {
        let field = reason::info(refusal).metadata.remove("field").unwrap_or_default();
        let message = refusal.message();
        self.push(table, message.strip_prefix(&format!("{field}: ")).unwrap_or(message), field);
    }

    /// Returns the value, or records the refusal.
    pub(super) fn take<T>(&mut self, table: &[&str], result: Result<T, Status>) -> Option<T> {
        result.map_err(|refusal| self.add(table, &refusal)).ok()
    }

    /// Like [`Self::take`] for a list that `read` validates, but records every item that is invalid by itself.
    pub(super) fn take_list<T>(
        &mut self,
        table: &[&str],
        items: &[String],
        read: impl Fn(&[String]) -> Result<T, Status>,
    ) -> Option<T> {
        let refusal = match read(items) {
            Ok(list) => return Some(list),
            Err(refusal) => refusal,
        };
        let field = reason::info(&refusal).metadata.remove("field").unwrap_or_default();
        let Some((list, _)) = field.split_once('[') else { return self.take(table, Err(refusal)) };
        for (at, item) in items.iter().enumerate() {
            if let Err(refusal) = read(std::slice::from_ref(item)) {
                let message = refusal.message();
                let message = message.strip_prefix(&format!("{list}[0]: ")).unwrap_or(message);
                self.push(table, message, format!("{list}[{at}]"));
            }
        }
        None
    }

    fn push(&mut self, table: &[&str], message: &str, field: String) {
        if self.0.len() < FAULTS_MAX {
            let table = table.iter().map(|part| (*part).to_owned()).collect();
            self.0.push(admin::ConfigurationFault { table, field, message: message.to_owned() });
        }
    }

    pub(super) fn into_list(self) -> Vec<admin::ConfigurationFault> {
        self.0
    }
}
