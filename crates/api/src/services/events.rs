//! The `Events` service: sets which events are recorded for an app, and streams them.

use std::time::Instant;

use cluster_grpc::admin::{self, events_server::Events};
use cluster_proto::{
    command::EventChange,
    event::{Choice, FILTERS_MAX},
};
use fabric_core::subscriptions::filter::{Filter, is_own_topic, is_sys_topic, validate_filter};
use futures_util::stream::{BoxStream, StreamExt as _, try_unfold};
use outbound::events;
use raft_store::CommandBody;
use tables::{
    Tables,
    receipts::{Feed, PageLimits, StreamCursor},
};
use tonic::{Request, Response, Status};

use super::{
    Services,
    log_stream::{LogStream, SILENT_MAX, two_beginnings},
    validate,
};
use crate::{reason::Reason, status};

/// Of one message.
const PAGE: PageLimits = PageLimits { rows: 1_000, bytes: 1024 * 1024 };

#[tonic::async_trait]
impl Events for Services {
    type FollowStream = BoxStream<'static, Result<admin::EventsResponse, Status>>;

    async fn choose(
        &self,
        request: Request<admin::EventChoice>,
    ) -> Result<Response<admin::EventChoice>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, name) = self.app_for(&caller, &asked.app).await?;
        check_filters(&asked.topics)?;
        let what = format!("connections: {}, topics: {:?}", asked.connections, asked.topics);
        let choice = Choice { connections: asked.connections, filters: asked.topics.clone() };
        let body = CommandBody::Events(EventChange::Choose(app, choice));
        self.commit_as(caller.act("events.choose", name, what), body).await?;
        Ok(Response::new(admin::EventChoice { app: name.to_owned(), ..asked }))
    }

    async fn get_choice(
        &self,
        request: Request<admin::GetEventChoiceRequest>,
    ) -> Result<Response<admin::EventChoice>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, name) = self.app_for(&caller, &request.get_ref().app).await?;
        self.linearize().await?;
        let Choice { connections, filters } =
            self.tables.event_choices().of(app).cloned().unwrap_or_default();
        Ok(Response::new(admin::EventChoice { app: name.to_owned(), connections, topics: filters }))
    }

    async fn follow(
        &self,
        request: Request<admin::EventsRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let next = async |mut stream: Stream| Ok(stream.next().await?.map(|message| (message, stream)));
        Ok(Response::new(try_unfold(self.stream_events(request).await?, next).boxed()))
    }

    async fn follow_page(
        &self,
        request: Request<admin::EventsRequest>,
    ) -> Result<Response<admin::EventsResponse>, Status> {
        self.stream_events(request).await?.read().await.map(Response::new)
    }

    async fn set_webhook(
        &self,
        request: Request<admin::SetWebhookRequest>,
    ) -> Result<Response<admin::SetWebhookResponse>, Status> {
        self.put_webhook(request, Feed::Events).await.map(Response::new)
    }

    async fn get_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::Webhook>, Status> {
        self.show_webhook(request, Feed::Events).await.map(Response::new)
    }

    async fn remove_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::RemoveWebhookResponse>, Status> {
        self.drop_webhook(request, Feed::Events).await.map(Response::new)
    }
}

impl Services {
    async fn stream_events(&self, request: Request<admin::EventsRequest>) -> Result<Stream, Status> {
        self.authorizer.allow(&request)?.may_read_events()?;
        let (log_stream, request) = self.log_stream(request, |asked| &asked.app).await?;
        let app = log_stream.app;
        let end = self.tables.events_end(log_stream.app);
        let place = match request.cursor.as_str() {
            "" if request.from_now => end,
            "" => self.tables.events_begin(app),
            _ if request.from_now => return Err(two_beginnings()),
            text => self.cursor(app, Feed::Events, text)?,
        };
        let until = request.until_now.then_some(end.index());
        Ok(Stream { tables: self.tables.clone(), log_stream, place, until, has_begun: false })
    }
}

struct Stream {
    tables: Tables,
    log_stream: LogStream,
    place: StreamCursor,
    /// Ends with the message that has this id.
    until: Option<u64>,
    has_begun: bool,
}

impl Stream {
    async fn next(&mut self) -> Result<Option<admin::EventsResponse>, Status> {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        if !is_first && self.until.is_some_and(|end| self.place.index() >= end) {
            return Ok(None);
        }
        let began = Instant::now();
        loop {
            self.log_stream.begin_look()?;
            let (from, message) = (self.place, self.read().await?);
            // A page of erased events is empty, but advances.
            if is_first || message.missed || self.place != from || began.elapsed() >= SILENT_MAX {
                return Ok(Some(message));
            }
            self.log_stream.wait().await?;
        }
    }

    async fn read(&mut self) -> Result<admin::EventsResponse, Status> {
        let (message, next) =
            events::page(&self.tables, self.place, PAGE).await.map_err(|_| status::going_down())?;
        self.place = next;
        Ok(message)
    }
}

pub(super) fn check_filters(asked: &[String]) -> Result<(), Status> {
    if asked.len() > FILTERS_MAX {
        return Err(validate::too_much("topics", asked.len(), FILTERS_MAX, "filters; use wildcards"));
    }
    for (at, filter) in asked.iter().enumerate() {
        let why = match validate_filter(filter) {
            Err(error) => error.to_string(),
            Ok(Filter::Shared { .. }) => "name the filter without $share/NAME/".to_owned(),
            Ok(_) if is_sys_topic(filter) || is_own_topic(filter) => {
                "terminals cannot publish to these topics; to get connects and disconnects, set connections"
                    .to_owned()
            }
            Ok(_) if filter.split('/').any(|level| level == "{terminal}") => {
                "{terminal} is a placeholder only in credentials and ACL rules: use + instead".to_owned()
            }
            Ok(_) => continue,
        };
        return Err(validate::wrong(
            Reason::FieldInvalid,
            &format!("topics[{at}]"),
            format!("{filter:?}: {why}"),
        ));
    }
    Ok(())
}
