//! Lets the last row of an id or of an address count, with the opt-outs of all such rows.

use std::collections::{HashMap, HashSet};

use cluster_grpc::admin::Device;

/// A file's position among the arguments, and a line.
pub(super) type Place = (u8, u32);

#[derive(Debug, Default)]
pub(super) struct Merger {
    with_repeated_id: HashSet<Place>,
    with_repeated_address: HashSet<Place>,
    /// The opt-outs of the replaced rows so far.
    by_id: HashMap<String, Device>,
    by_token: HashMap<String, Vec<Device>>,
}

impl Merger {
    /// Takes the places of the rows that a later row replaces.
    pub(super) fn new(with_repeated_id: HashSet<Place>, with_repeated_address: HashSet<Place>) -> Self {
        Self { with_repeated_id, with_repeated_address, ..Self::default() }
    }

    /// Takes the rows in order, and returns the devices to send.
    ///
    /// An earlier import may have registered the id of a row that loses its address, so that id gets the row's opt-outs
    /// too. They follow the last row, which takes the address together with the opt-outs that the cluster has for it.
    pub(super) fn merge(&mut self, place: Place, mut device: Device) -> Vec<Device> {
        if let Some(earlier) = self.by_id.remove(&device.id) {
            add_opt_outs(&mut device, &earlier);
        }
        if self.with_repeated_id.contains(&place) {
            self.by_id.extend(only_opt_outs(device).map(|it| (it.id.clone(), it)));
            return Vec::new();
        }
        let Some(token) = device.address.as_ref().map(|address| address.token.clone()) else {
            return vec![device];
        };
        if self.with_repeated_address.contains(&place) {
            if let Some(opt_outs) = only_opt_outs(device) {
                self.by_token.entry(token).or_default().push(opt_outs);
            }
            return Vec::new();
        }
        let replaced = self.by_token.remove(&token).unwrap_or_default();
        replaced.iter().for_each(|earlier| add_opt_outs(&mut device, earlier));
        std::iter::once(device).chain(replaced).collect()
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
