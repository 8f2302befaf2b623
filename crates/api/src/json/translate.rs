//! Converts a received JSON body to the gRPC message, within the memory that the intake reserves for the request.
//!
//! The [`reader`] converts ordinary bodies. All others are surveyed, and then converted by reflection.

use std::io::{self, Read as _};

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::HeaderValue;
use tonic::Status;

use super::{reader, request, routes::Route};
use crate::{
    intake::{Intake, REQUEST_LEN_MAX},
    services::pushes::default_qos,
};

/// Copies of the text that exist at a time, while it is converted or encoded.
const COPIES: usize = 4;
/// The most that gzip expands.
const GZIP_RATIO_MAX: usize = 1_032;
/// A longer text is reduced to its outline for [`default_qos`], which may parse all that it is given.
const OUTLINE_FROM: usize = 64 * 1024;

/// The framed message, and the header for pushes without QoS.
pub(super) async fn message(
    intake: &Intake,
    route: &Route,
    bound: Vec<(&str, String)>,
    query: &str,
    body: Bytes,
) -> Result<(Bytes, Option<HeaderValue>), Status> {
    let len = text_len(intake, body.clone()).await?;
    let mut reserved = intake.reserve(COPIES * len).await?;
    if let Some(layout) = reader::layout(route, query, &body) {
        let body = body.clone();
        match intake.parse(len, move || Ok((reader::read(layout, &body), reserved))).await? {
            (Some((framed, header)), reserved) => return Ok((reserved.attach(framed), header)),
            (None, unused) => reserved = unused,
        }
    }
    let own_route = route.clone();
    let bytes = body.clone();
    // The text is not kept: a request that waits for more memory must hold none.
    let survey = intake.parse(len, move || {
        let _reserved = reserved;
        request::survey(&own_route, &request::text(&own_route, &bytes)?)
    });
    let survey = survey.await?;
    let reserved = intake.reserve(COPIES * len + survey.cost).await?;
    let route = route.clone();
    let query = query.to_owned();
    let bound: Vec<_> = bound.into_iter().map(|(field, value)| (field.to_owned(), value)).collect();
    let work = move || {
        let bound: Vec<_> = bound.iter().map(|(field, value)| (field.as_str(), value.clone())).collect();
        let text = request::text(&route, &body)?;
        let framed = request::message(&route, &bound, &query, &text, survey)?;
        let text = if text.len() > OUTLINE_FROM { request::outline(&text).into() } else { text };
        Ok((reserved.attach(framed), default_qos::header(route.rpc.input().name(), &query, &text)))
    };
    intake.parse(len, work).await
}

/// The length of a body once it is unpacked, found without keeping it.
async fn text_len(intake: &Intake, body: Bytes) -> Result<usize, Status> {
    if !body.starts_with(&[0x1f, 0x8b]) {
        return Ok(body.len());
    }
    let most = body.len().saturating_mul(GZIP_RATIO_MAX).min(REQUEST_LEN_MAX);
    let measure = move || {
        let unpacked = io::copy(&mut MultiGzDecoder::new(&body[..]).take(most as u64), &mut io::sink());
        // Damage is reported when the text is read.
        Ok(unpacked.map_or(most, |len| body.len().max(len as usize)))
    };
    intake.parse(most, measure).await
}
