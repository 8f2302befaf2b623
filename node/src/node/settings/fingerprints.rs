//! Exports a hash of each setting that `carillon doctor` compares, so that an alert can compare the nodes too.

use sha2::{Digest as _, Sha256};

use super::Settings;

/// Never ends.
pub(super) async fn export(settings: Settings) {
    let (mut changes, mut report) = (settings.0.changes.subscribe(), settings.report());
    loop {
        for (key, value) in settings.effective().compared_values() {
            let hash = Sha256::digest(value);
            let number = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
            metrics::gauge!("carillon_setting_fingerprint", "key" => key).set(number);
        }
        // `settings` keeps both senders.
        tokio::select! {
            _ = changes.changed() => {}
            _ = report.changed() => {}
        }
    }
}
