//! Attaches labels to pushes, and lists the pushes of each label.

use anyhow::Result;
use cluster_grpc::admin::{ListPushesRequest, archive_client::ArchiveClient};

use crate::{api::Api, evidence::Key, world::World};

/// Records the pushes of every label.
pub(super) async fn list(api: &Api, world: &World) -> Result<()> {
    for label in (0..Key::LABELS).map(Key).map(Key::label) {
        let mut request = ListPushesRequest { labels: vec![label.clone()], ..ListPushesRequest::default() };
        loop {
            let page = api.repeat("list pushes", |channel| {
                let request = api.request(request.clone());
                async move { Ok(ArchiveClient::new(channel).list_page(request).await?.into_inner()) }
            });
            let page = page.await?;
            let listed =
                page.pushes.into_iter().filter_map(|listed| Some((label.clone(), listed.status?.push)));
            world.evidence().features.labelled.extend(listed);
            request.before = page.next;
            if page.next == 0 {
                break;
            }
        }
    }
    Ok(())
}
