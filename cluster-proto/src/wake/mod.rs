//! Waking terminals through Web Push, FCM, APNs and a webhook. Everything here needs at least [`crate::Level::V0_3`].
//!
//! A wake changes no delivery state: the terminal stays pending until it reports. The exception is a native address,
//! which cannot report and is settled as sent. The results are [`Mark`]s, which are stored beside the states.

mod address;
mod assignment;
mod command;
mod import;
mod push;
mod response;

pub use self::{
    address::{
        Address, AddressKind, AddressRow, BackOff, InboxAccess, InboxRow, NativeApp, Registrant, Service,
        ServiceRow, Target, TerminalKey, WakeAppRow, WakeAuthority, WakePause,
    },
    assignment::{AssignedWake, WakeContent, WakeReply, WakeRequest},
    command::{Attempt, AttemptResult, Click, InboxReport, WakeChange},
    import::{Device, DeviceImport, ImportedRow, SuccessorRow},
    push::{
        Form, JobRow, Mark, NOTIFICATION_TYPE, Overrides, RECALL_TYPE, Unwakeable, WakeOptions, WakePushRow,
    },
    response::{Response, Verdict},
};
