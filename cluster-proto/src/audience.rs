//! Audiences: expressions that select the terminals to receive a push.
//!
//! The text form (`fabric_core::audience`) and the API's form are both converted to [`Audience`], which is what the log
//! stores. Apply resolves the expression to a set of terminals when it accepts the push, and later changes to terminals
//! do not affect that set.

use serde::{Deserialize, Serialize};

pub use crate::spelling::{LabelError, check_alias, check_tag_key, check_tag_value};
use crate::{
    AppReceipt, Level, PushId, PushKind, TerminalId, TerminalNo,
    campaign::{PushLabel, Who},
    compare::Comparison,
    limits::{
        AUDIENCE_DEPTH_MAX, AUDIENCE_NODES_MAX, AUDIENCE_SCANS_MAX, AUDIENCE_USERS_MAX,
        TERMINALS_PER_CALL_MAX,
    },
};

/// An audience expression.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Audience {
    /// The terminals with these ids. The push is refused if one of them is unknown.
    Terminals(Vec<TerminalId>),
    /// Every registered terminal of the app.
    All,
    /// Every session with a replicated subscription that matches the push's topic.
    Topic,
    /// The terminals with one of these aliases. An alias may match many terminals, or none.
    Aliases(Vec<String>),
    /// The terminals with this tag.
    Tag {
        /// The tag's key.
        key: String,
        /// The tag's value.
        value: String,
    },
    /// The terminals that are connected when the push is proposed.
    Online,
    /// The terminals that are not connected when the push is proposed.
    Offline,
    /// The terminals that acknowledged this push of the same app.
    Delivered(PushId),
    /// The terminals for which this push is still pending.
    Pending(PushId),
    /// A fixed fraction of all terminals, chosen by hash.
    Sample(Sample),
    /// The intersection of at least two audiences.
    And(Vec<Self>),
    /// The union of at least two audiences.
    Or(Vec<Self>),
    /// The complement of an audience.
    Not(Box<Self>),
    /// The terminals that connected or were registered within this many days, from 1 to
    /// [`crate::limits::SEEN_DAYS_MAX`]. Days are UTC days: the current day counts, and this many days before it. A
    /// terminal with a native address cannot connect, and always counts.
    Seen(u8),
    /// The registered terminals among these ids. Unknown ids are skipped.
    Known(Vec<TerminalId>),
    /// The terminals whose application sent this receipt for this push of the same app.
    Reported(PushId, AppReceipt),
    /// The terminals with a tag value that satisfies this comparison.
    Compared(Comparison),
    /// The audience that the app saved under this name.
    Saved(String),
    /// The terminals that [`Who`] selects, over all pushes of the same app with this label.
    Campaign(Box<PushLabel>, Who),
    /// The terminals for which a push service accepted the wake of this push of the same app.
    Woken(PushId),
    /// The terminals that this push of the same app could not wake, for any reason.
    Unwakeable(PushId),
    /// The terminals that this push of the same app handed over to the fallback webhook.
    HandedOver(PushId),
    /// All devices of the users of an audience. A user is an alias, or a terminal without one.
    Users(Box<Self>),
    /// The terminals that have a tag with this key.
    HasTag(String),
    /// The terminals that a text in this canonical language suits.
    Language(String),
    /// The terminals that have this canonical time zone.
    Zone(String),
    /// The terminals that have a wake address of this kind.
    Address(crate::wake::AddressKind),
}

/// An entry of an app's opt-out list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OptOut {
    /// The terminal with this id, whether or not it is registered.
    Terminal(TerminalId),
    /// Every terminal that has this alias, or gets it later.
    Alias(String),
}

/// A range of the [`Sample::BUCKETS`] buckets into which terminal numbers are hashed. Ranges that do not overlap share
/// no terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    from: u16,
    to: u16,
}

/// The error for an expression that exceeds a size limit. The number of terminals that it selects is not limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AudienceTooLarge {
    /// The expression has more than [`AUDIENCE_NODES_MAX`] operators and leaves.
    #[error("the expression has {0} parts, the maximum is {AUDIENCE_NODES_MAX}")]
    Nodes(usize),
    /// The expression is nested deeper than [`AUDIENCE_DEPTH_MAX`].
    #[error("the expression is nested {0} deep, the maximum is {AUDIENCE_DEPTH_MAX}")]
    Depth(usize),
    /// The expression costs more than [`AUDIENCE_SCANS_MAX`] scans.
    #[error(
        "the expression needs {0} scans, the maximum is {AUDIENCE_SCANS_MAX}: sample, delivered, pending, displayed, \
         opened, woken, unwakeable, handed-over and address each count as 1, seen, has and a comparison as {SEEN_SCANS}, \
         and a push label as {CAMPAIGN_SCANS}"
    )]
    Scans(usize),
    /// The expression lists more than [`TERMINALS_PER_CALL_MAX`] terminals and aliases.
    #[error("the expression names {0} terminals and aliases, the maximum is {TERMINALS_PER_CALL_MAX}")]
    Names(usize),
    /// The expression has more than [`AUDIENCE_USERS_MAX`] `users` operators.
    #[error(
        "the expression has users() {0} times, the maximum is {AUDIENCE_USERS_MAX}: write users(a) or users(b) as \
         users(a or b)"
    )]
    Users(usize),
}

/// The number of scans that a `seen` or a comparison counts as. For each block of terminals, `seen` reads one set per
/// day, and a comparison reads one set per tag value.
const SEEN_SCANS: usize = 4;
/// The number of scans that a campaign counts as, because each of its pushes is read. Two campaigns fit into an
/// expression, with room to spare.
const CAMPAIGN_SCANS: usize = 6;

impl Audience {
    /// Returns the kind of a push to this audience.
    ///
    /// If every terminal in the audience must subscribe to the topic, the push is a topic push: it is owed to sessions,
    /// at the QoS of their subscriptions. Any other push is an identity push, owed to terminals.
    pub fn kind(&self) -> PushKind {
        if self.implies_subscriber() { PushKind::Topic } else { PushKind::Identity }
    }

    fn implies_subscriber(&self) -> bool {
        match self {
            Self::Topic => true,
            Self::And(members) => members.iter().any(Self::implies_subscriber),
            Self::Or(members) => !members.is_empty() && members.iter().all(Self::implies_subscriber),
            _ => false,
        }
    }

    /// Returns whether the audience depends on which terminals are connected.
    pub fn mentions_online(&self) -> bool {
        matches!(self, Self::Online | Self::Offline) || self.members().iter().any(Self::mentions_online)
    }

    /// Returns whether the audience depends on which terminals subscribe to the push's topic.
    pub fn mentions_topic(&self) -> bool {
        *self == Self::Topic || self.members().iter().any(Self::mentions_topic)
    }

    /// Returns an error if the expression exceeds a size limit.
    pub fn check_size(&self) -> Result<(), AudienceTooLarge> {
        match (self.nodes(), self.depth(), self.scans(), self.names()) {
            (nodes, ..) if nodes > AUDIENCE_NODES_MAX => Err(AudienceTooLarge::Nodes(nodes)),
            (_, _, scans, _) if scans > AUDIENCE_SCANS_MAX => Err(AudienceTooLarge::Scans(scans)),
            (_, depth, ..) if depth > AUDIENCE_DEPTH_MAX => Err(AudienceTooLarge::Depth(depth)),
            (.., names) if names > TERMINALS_PER_CALL_MAX => Err(AudienceTooLarge::Names(names)),
            _ if self.users() > AUDIENCE_USERS_MAX => Err(AudienceTooLarge::Users(self.users())),
            _ => Ok(()),
        }
    }

    /// Returns whether the expression, or any subexpression, satisfies the predicate.
    pub fn mentions(&self, is_such: &impl Fn(&Self) -> bool) -> bool {
        is_such(self) || self.members().iter().any(|member| member.mentions(is_such))
    }

    /// Returns the leaves that add terminals: all leaves that are not below a `not`. A `users` counts as a leaf.
    pub fn included(&self) -> Vec<&Self> {
        match self {
            Self::And(members) | Self::Or(members) => members.iter().flat_map(Self::included).collect(),
            Self::Not(_) => Vec::new(),
            leaf => vec![leaf],
        }
    }

    /// Returns all leaves.
    pub fn leaves(&self) -> Vec<&Self> {
        match self.members() {
            [] => vec![self],
            members => members.iter().flat_map(Self::leaves).collect(),
        }
    }

    /// Calls `change` with each leaf, and with whether the leaf is below a `not`.
    pub fn change_leaves(&mut self, change: &mut impl FnMut(&mut Self, bool)) {
        self.change_below(false, change);
    }

    fn change_below(&mut self, is_negated: bool, change: &mut impl FnMut(&mut Self, bool)) {
        match self {
            Self::And(members) | Self::Or(members) => {
                members.iter_mut().for_each(|member| member.change_below(is_negated, change));
            }
            Self::Not(member) => member.change_below(true, change),
            Self::Users(member) => member.change_below(is_negated, change),
            leaf => change(leaf, is_negated),
        }
    }

    /// Returns the lowest level that supports every part of the expression.
    pub fn since(&self) -> Level {
        let own = match self {
            Self::Terminals(_)
            | Self::And(_)
            | Self::Or(_)
            | Self::Not(_)
            | Self::All
            | Self::Topic
            | Self::Aliases(_)
            | Self::Tag { .. }
            | Self::Online
            | Self::Offline
            | Self::Delivered(_)
            | Self::Pending(_)
            | Self::Sample(_)
            | Self::Seen(_) => Level::V0_1,
            Self::Campaign(_, Who::Woken) | Self::Address(_) => Level::V0_4,
            Self::Known(_) | Self::Reported(..) | Self::Compared(_) | Self::Saved(_) | Self::Campaign(..) => {
                Level::V0_2
            }
            Self::Woken(_) | Self::Unwakeable(_) | Self::HandedOver(_) => Level::V0_3,
            Self::HasTag(_) | Self::Language(_) | Self::Zone(_) | Self::Users(_) => Level::V0_3,
        };
        self.members().iter().map(Self::since).fold(own, Level::max)
    }

    /// Returns the operands of an operator, or nothing for a leaf.
    fn members(&self) -> &[Self] {
        match self {
            Self::And(members) | Self::Or(members) => members,
            Self::Not(member) | Self::Users(member) => std::slice::from_ref(member),
            _ => &[],
        }
    }

    fn nodes(&self) -> usize {
        1 + self.members().iter().map(Self::nodes).sum::<usize>()
    }

    fn depth(&self) -> usize {
        1 + self.members().iter().map(Self::depth).max().unwrap_or(0)
    }

    fn scans(&self) -> usize {
        match self {
            Self::Sample(_) | Self::Delivered(_) | Self::Pending(_) | Self::Reported(..) => 1,
            Self::Woken(_) | Self::Unwakeable(_) | Self::HandedOver(_) | Self::Address(_) => 1,
            Self::Seen(_) | Self::Compared(_) | Self::HasTag(_) => SEEN_SCANS,
            Self::Campaign(..) => CAMPAIGN_SCANS,
            _ => self.members().iter().map(Self::scans).sum(),
        }
    }

    fn users(&self) -> usize {
        usize::from(matches!(self, Self::Users(_))) + self.members().iter().map(Self::users).sum::<usize>()
    }

    /// Returns how many terminal ids and aliases the expression lists.
    pub fn names(&self) -> usize {
        match self {
            Self::Terminals(ids) | Self::Known(ids) => ids.len(),
            Self::Aliases(names) => names.len(),
            _ => self.members().iter().map(Self::names).sum(),
        }
    }
}

impl Sample {
    /// The number of buckets. Each holds a hundredth of a percent of the terminals.
    pub const BUCKETS: u16 = 10_000;

    /// Returns the slice of the buckets `from..to`, or `None` if that range is empty or out of bounds.
    pub fn new(from: u16, to: u16) -> Option<Self> {
        (from < to && to <= Self::BUCKETS).then_some(Self { from, to })
    }

    /// Returns the first bucket of the slice.
    pub fn from(self) -> u16 {
        self.from
    }

    /// Returns the first bucket after the slice.
    pub fn to(self) -> u16 {
        self.to
    }

    /// Returns whether the slice covers all terminals.
    pub fn is_everyone(self) -> bool {
        (self.from, self.to) == (0, Self::BUCKETS)
    }

    /// Returns whether a terminal is in the slice.
    pub fn contains(self, no: TerminalNo) -> bool {
        (self.from..self.to).contains(&Self::bucket(no))
    }

    /// Returns the bucket of a terminal. The hash must never change: a later push to the next slice must not reach the
    /// same terminals again.
    pub fn bucket(no: TerminalNo) -> u16 {
        // The finalizer of MurmurHash3: each input bit affects about half of the output bits.
        let mut hash = no.0;
        hash ^= hash >> 16;
        hash = hash.wrapping_mul(0x85eb_ca6b);
        hash ^= hash >> 13;
        hash = hash.wrapping_mul(0xc2b2_ae35);
        hash ^= hash >> 16;
        ((u64::from(hash) * u64::from(Self::BUCKETS)) >> 32) as u16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tag() -> Audience {
        Audience::Tag { key: "os".into(), value: "tv".into() }
    }

    fn not(member: Audience) -> Audience {
        Audience::Not(Box::new(member))
    }

    #[test]
    fn only_an_audience_of_subscribers_makes_a_topic_push() {
        let topic = [
            Audience::Topic,
            Audience::And(vec![tag(), Audience::Topic]),
            Audience::And(vec![not(tag()), Audience::Or(vec![Audience::Topic, Audience::Topic])]),
            Audience::Or(vec![Audience::Topic, Audience::And(vec![Audience::Topic, tag()])]),
        ];
        let identity = [
            Audience::All,
            not(Audience::Topic),
            not(not(Audience::Topic)),
            Audience::Or(vec![Audience::Topic, tag()]),
            Audience::And(vec![tag(), not(Audience::Topic)]),
        ];
        assert!(topic.iter().all(|audience| audience.kind() == PushKind::Topic));
        assert!(identity.iter().all(|audience| audience.kind() == PushKind::Identity));
    }

    #[test]
    fn what_an_audience_depends_on_is_found_at_any_depth() {
        let deep = not(Audience::Or(vec![tag(), Audience::And(vec![Audience::Offline, Audience::Topic])]));
        assert!(deep.mentions_online() && deep.mentions_topic());
        assert!(!tag().mentions_online() && !tag().mentions_topic());
    }

    #[test]
    fn an_expression_is_bounded_and_what_it_means_is_not() {
        let wide = |len| Audience::Or(vec![tag(); len]);
        assert_eq!(wide(AUDIENCE_NODES_MAX - 1).check_size(), Ok(()));
        let nodes = AUDIENCE_NODES_MAX + 1;
        assert_eq!(wide(AUDIENCE_NODES_MAX).check_size(), Err(AudienceTooLarge::Nodes(nodes)));
        let deep = |len| (1..len).fold(Audience::All, |inner, _| not(inner));
        assert_eq!(deep(AUDIENCE_DEPTH_MAX).check_size(), Ok(()));
        let depth = AUDIENCE_DEPTH_MAX + 1;
        assert_eq!(deep(depth).check_size(), Err(AudienceTooLarge::Depth(depth)));
        let half = Audience::Aliases(vec!["a".into(); TERMINALS_PER_CALL_MAX / 2 + 1]);
        assert_eq!(half.check_size(), Ok(()));
        let names = TERMINALS_PER_CALL_MAX + 2;
        let both = Audience::Or(vec![half.clone(), half]);
        assert_eq!(both.check_size(), Err(AudienceTooLarge::Names(names)));
    }

    #[test]
    fn a_reminder_by_label_leaves_room_for_another_scan() {
        let label = Box::new(PushLabel { key: "campaign".into(), value: "sale".into() });
        let users = |who| Audience::Users(Box::new(Audience::Campaign(label.clone(), who)));
        let opened = users(Who::Reported(AppReceipt::Opened));
        let reminder = Audience::And(vec![users(Who::Delivered), not(opened), Audience::Seen(30)]);
        assert_eq!(reminder.check_size(), Ok(()));
    }

    #[test]
    fn users_has_a_limit_of_its_own() {
        let nested = |len: usize| (0..len).fold(tag(), |inner, _| Audience::Users(Box::new(inner)));
        assert_eq!(nested(AUDIENCE_USERS_MAX).check_size(), Ok(()));
        let users = AUDIENCE_USERS_MAX + 1;
        assert_eq!(nested(users).check_size(), Err(AudienceTooLarge::Users(users)));
    }

    #[test]
    fn slices_that_do_not_overlap_share_nobody_and_all_together_are_everyone() {
        let cuts = [0, 1, 100, 2_550, 5_000, Sample::BUCKETS];
        let slices: Vec<_> =
            cuts.windows(2).map(|cut| Sample::new(cut[0], cut[1]).expect("a range")).collect();
        for no in (0..50_000).map(TerminalNo) {
            assert_eq!(slices.iter().filter(|slice| slice.contains(no)).count(), 1);
        }
        assert_eq!((Sample::new(5, 5), Sample::new(0, Sample::BUCKETS + 1)), (None, None));
    }

    #[test]
    fn a_slice_is_about_as_large_as_it_says() {
        let tenth = Sample::new(3_000, 4_000).expect("a range");
        let found = (1..=100_000).filter(|no| tenth.contains(TerminalNo(*no))).count();
        assert!((9_500..10_500).contains(&found), "{found} of 100,000");
    }

    /// A back-end that pushed to one slice yesterday relies on the next slice having other terminals today.
    #[test]
    fn buckets_stay_as_they_are() {
        let buckets = [1, 2, 3, 65_536, 1 << 31].map(|no| Sample::bucket(TerminalNo(no)));
        assert_eq!(buckets, [3_175, 1_912, 5_232, 571, 4_267]);
    }
}
