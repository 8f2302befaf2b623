//! The `Topics` service: lists an app's retained messages and subscriptions by topic.

use cluster_grpc::admin::{self, topics_server::Topics};
use cluster_proto::{credential::Scope, link::RetainedMessage};
use fabric_core::subscriptions::filter::{Filter, is_wildcard, validate_filter};
use outbound::events::told_properties;
use tables::{Subscriber, SubscriberCursor};
use tonic::{Request, Response, Status};

use super::{Services, archive::preview, page, validate::wrong};
use crate::reason::Reason;

#[tonic::async_trait]
impl Topics for Services {
    async fn list_retained(
        &self,
        request: Request<admin::ListRetainedRequest>,
    ) -> Result<Response<admin::RetainedPage>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let admin::ListRetainedRequest { app, filter, after, mut limit, payloads } = request.into_inner();
        if payloads {
            caller.may(Scope::Push)?;
        }
        let (app, _) = self.app_for(&caller, &app).await?;
        let limit = page::ask_one_more(&mut limit)?;
        let filter = plain_filter("filter", filter)?.unwrap_or_else(|| "#".to_owned());
        let preview = preview::for_caller(&caller);
        self.linearize().await?;
        let now_ms = self.group().now_ms();
        let page = self.read_long(move |tables| {
            let mut page = tables.retained(app, &filter, u64::MAX, Some(&after), now_ms);
            if page.messages.len() > limit {
                page.messages.truncate(limit);
                page.next = page.messages.last().map(|last| last.message.topic.clone());
            }
            let listed = |RetainedMessage { message, expires_at_ms, .. }| admin::ListedRetained {
                preview: preview.map(|preview| preview(&message)).unwrap_or_default(),
                qos: message.qos as u32,
                size: message.payload.len() as u32,
                expires_at_ms: expires_at_ms.map_or(0, |at| tables.true_ms(at.0)),
                payload: if payloads { message.payload.to_vec() } else { Vec::new() },
                properties: payloads.then_some(message.properties).map(told_properties),
                topic: message.topic,
            };
            admin::RetainedPage {
                messages: page.messages.into_iter().map(listed).collect(),
                next: page.next.unwrap_or_default(),
                total: tables.retained_len(app),
            }
        });
        page.await.map(Response::new)
    }

    async fn list_subscribers(
        &self,
        request: Request<admin::ListSubscribersRequest>,
    ) -> Result<Response<admin::SubscribersPage>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let admin::ListSubscribersRequest { app, topic, after, mut limit } = request.into_inner();
        let (app, _) = self.app_for(&caller, &app).await?;
        let limit = page::ask_one_more(&mut limit)?;
        let wanted = plain_filter("topic", topic)?;
        let from = parse_cursor(&after).ok_or_else(|| {
            let why = "this is not the `next` of a page; leave it empty for the first page";
            wrong(Reason::FieldInvalid, "after", why)
        })?;
        self.linearize().await?;
        let unlisted = match wanted.clone().filter(|wanted| !is_wildcard(wanted)) {
            Some(topic) => self.control.unlisted_subscribers(app, topic).await,
            None => Vec::new(),
        };
        let page = self
            .read_long(move |tables| tables.subscriber_page(app, wanted.as_deref(), &from, limit))
            .await?;
        let listed = |Subscriber { no, id, filter, qos }| admin::ListedSubscriber {
            terminal: id.into(),
            filter,
            qos: qos as u32,
            registered: no.is_registered(),
        };
        Ok(Response::new(admin::SubscribersPage {
            subscribers: page.subscribers.into_iter().map(listed).collect(),
            next: page.next.map(|at| format!("{}:{}:{}", at.no, at.member, at.filter)).unwrap_or_default(),
            unlisted_edges: unlisted.into_iter().map(|node| node.0).collect(),
        }))
    }
}

/// Validates a filter. Returns `None` if it is empty.
fn plain_filter(field: &str, text: String) -> Result<Option<String>, Status> {
    match validate_filter(&text) {
        _ if text.is_empty() => Ok(None),
        Ok(Filter::Plain(_)) => Ok(Some(text)),
        Ok(Filter::Shared { .. }) => Err(wrong(Reason::FieldInvalid, field, "leave out $share/NAME/")),
        Err(error) => Err(wrong(Reason::FieldInvalid, field, error)),
    }
}

fn parse_cursor(text: &str) -> Option<SubscriberCursor> {
    if text.is_empty() {
        return Some(SubscriberCursor::default());
    }
    let (no, rest) = text.split_once(':')?;
    let (member, filter) = rest.split_once(':')?;
    Some(SubscriberCursor { filter: filter.to_owned(), no: no.parse().ok()?, member: member.parse().ok()? })
}
