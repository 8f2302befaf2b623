//! Waking terminals through Web Push, FCM and APNs. Everything here needs [`crate::Level::V0_3`].
//!
//! A wake changes no delivery state: the terminal stays pending until it reports. The results are [`Mark`]s, which are
//! stored beside the states.

mod address;
mod assignment;
mod command;
mod push;
mod response;

pub use self::{
    address::{
        Address, AddressRow, BackOff, InboxAccess, InboxRow, Registrant, Service, ServiceRow, Target,
        TerminalKey, WakeAppRow, WakeAuthority, WakePause,
    },
    assignment::{AssignedWake, WakeContent, WakeReply, WakeRequest},
    command::{Attempt, AttemptResult, InboxReport, WakeChange},
    push::{Form, JobRow, Mark, NOTIFICATION_TYPE, Unwakeable, WakeOptions, WakePushRow},
    response::{Response, Verdict},
};
