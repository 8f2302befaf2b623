//! Measures how long another app's pushes take to be accepted. It runs on its own thread, so that the synthetic edges
//! do not delay it.

use std::{
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::Duration,
};

use anyhow::{Result, anyhow};
use cluster_grpc::admin::{Audience, PushRequest, TerminalList, audience::Of};
use tokio::time::{Instant, sleep};

use crate::{
    latency::Latencies,
    push_api::{Access, Api},
};

pub(super) const TERMINAL: &str = "probe";
const PAUSE: Duration = Duration::from_millis(50);

/// The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct Probe(Arc<Mutex<Result<Latencies>>>);

impl Probe {
    /// The app must have the terminal [`TERMINAL`].
    pub(super) fn start(access: Access, app: String) -> Result<Self> {
        let shared = Arc::new(Mutex::new(Ok(Latencies::default())));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let own = shared.clone();
        thread::Builder::new().name("probe".to_owned()).spawn(move || {
            if let Err(error) = runtime.block_on(run(&access, app, &own)) {
                *own.lock().unwrap_or_else(PoisonError::into_inner) = Err(error);
            }
        })?;
        Ok(Self(shared))
    }

    /// Returns the latencies since the last call.
    pub(super) fn take(&self) -> Result<Latencies> {
        let mut latencies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        latencies
            .as_mut()
            .map(std::mem::take)
            .map_err(|error| anyhow!("another app's push failed: {error:#}"))
    }
}

async fn run(access: &Access, app: String, shared: &Arc<Mutex<Result<Latencies>>>) -> Result<()> {
    let api = Api::connect(access).await?;
    let audience = Audience { of: Some(Of::Terminals(TerminalList { ids: vec![TERMINAL.to_owned()] })) };
    // With QoS 0 the push is dropped, because the terminal is offline, and so no backlog grows.
    let request =
        PushRequest { app, audience: Some(audience), topic: "probe".to_owned(), ..Default::default() };
    while Arc::strong_count(shared) > 1 {
        let began = Instant::now();
        api.push(request.clone()).await?;
        if let Ok(latencies) = &mut *shared.lock().unwrap_or_else(PoisonError::into_inner) {
            latencies.record_ns(began.elapsed().as_nanos() as u64);
        }
        sleep(PAUSE).await;
    }
    Ok(())
}
