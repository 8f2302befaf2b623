//! Rows of subscriptions and shares.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::set::{SET_VERSION, parse_body, set_body};
use crate::{AppId, Qos, link::SubscriptionOptions};

/// A subscription; its filter is in the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionRow {
    pub qos: Qos,
    pub options: SubscriptionOptions,
}

/// A share: the members of one shared subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "GroupRow")]
pub struct ShareRow {
    pub app: AppId,
    pub name: String,
    /// Plain.
    pub filter: String,
}

/// Subscribers of one filter in one block.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FilterChunk {
    /// All of them.
    pub any: RoaringBitmap,
    /// Those granted QoS 0.
    pub qos0: RoaringBitmap,
    /// Those with No Local.
    pub no_local: RoaringBitmap,
}

impl FilterChunk {
    /// To bytes, as [`super::encode_set`].
    pub fn encode(&mut self) -> Vec<u8> {
        let mut bytes = vec![SET_VERSION];
        for set in [&mut self.any, &mut self.qos0, &mut self.no_local] {
            let set = set_body(set);
            bytes.extend((set.len() as u32).to_be_bytes());
            bytes.extend(set);
        }
        bytes
    }

    /// `None` unless these are the bytes of one.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&[SET_VERSION])?;
        let mut next = || -> Option<RoaringBitmap> {
            let (len, tail) = rest.split_first_chunk::<4>()?;
            let (body, tail) = tail.split_at_checked(u32::from_be_bytes(*len) as usize)?;
            rest = tail;
            parse_body(body)
        };
        Some(Self { any: next()?, qos0: next()?, no_local: next()? })
    }
}
