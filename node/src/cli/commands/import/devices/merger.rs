//! Lets the last row of an id or of an address count, with the opt-outs of all such rows.

use std::collections::{HashMap, HashSet};

use cluster_grpc::admin::Device;

/// A file's position among the arguments, and a row's in the file. One line of JSON can have many rows.
pub(super) type Place = (u8, u32);

#[derive(Clone, Debug, Default)]
pub(super) struct Merger {
    with_repeated_id: HashSet<Place>,
    with_repeated_address: HashSet<Place>,
    in_doubt: HashSet<Place>,
    /// The opt-outs of the replaced rows so far.
    by_id: HashMap<String, Device>,
    by_token: HashMap<String, Device>,
}

impl Merger {
    /// Takes the places of the rows that a later row replaces, and of those that a faulty row may have opted out.
    pub(super) fn new(
        with_repeated_id: HashSet<Place>,
        with_repeated_address: HashSet<Place>,
        in_doubt: HashSet<Place>,
    ) -> Self {
        Self { with_repeated_id, with_repeated_address, in_doubt, ..Self::default() }
    }

    /// Takes the rows in order, and returns what to send for each.
    pub(super) fn merge(&mut self, place: Place, mut device: Device) -> Option<Device> {
        if let Some(earlier) = self.by_id.remove(&device.id) {
            add_opt_outs(&mut device, &earlier);
        }
        let token = device.address.as_ref().map(|address| address.token.clone());
        let has_repeated_id = self.with_repeated_id.contains(&place);
        if has_repeated_id || self.with_repeated_address.contains(&place) {
            let opt_outs = only_opt_outs(device)?;
            if let Some(token) = token {
                add_opt_outs(self.by_token.entry(token).or_default(), &opt_outs);
            }
            if has_repeated_id {
                self.by_id.insert(opt_outs.id.clone(), opt_outs);
                return None;
            }
            // An earlier import may have registered this id, with another address.
            return Some(opt_outs);
        }
        if let Some(earlier) = token.and_then(|token| self.by_token.remove(&token)) {
            add_opt_outs(&mut device, &earlier);
        }
        if self.in_doubt.contains(&place) { only_opt_outs(device) } else { Some(device) }
    }
}

fn only_opt_outs(Device { id, opted_out, opted_out_categories, .. }: Device) -> Option<Device> {
    (opted_out || !opted_out_categories.is_empty()).then(|| Device {
        id,
        opted_out,
        opted_out_categories,
        unreachable: true,
        ..Device::default()
    })
}

fn add_opt_outs(device: &mut Device, from: &Device) {
    device.opted_out |= from.opted_out;
    device.opted_out_categories.extend_from_slice(&from.opted_out_categories);
    device.opted_out_categories.sort();
    device.opted_out_categories.dedup();
}
