//! The programs to measure, if they are installed and selected: Carillon, its released version, other brokers and the
//! relay.
//!
//! `scripts/bench.sh` finds them. The released version is 0.3.0, commit 231269f; `CARILLON_RELEASED` may name a directory with a
//! build of it.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

use super::servers::CLUSTER_SCRIPT;

/// The first version of NATS that can fsync every write.
const NATS_WITH_FSYNC: [u32; 2] = [2, 10];

/// A program that a row measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum Subject {
    Carillon,
    // Carillon and the harness, restricted to this number of cores.
    #[value(skip)]
    OnCores(usize),
    Released,
    Mosquitto,
    Flashmq,
    Rumqttd,
    Nats,
    // The relay that only copies bytes.
    Limit,
}

/// Why a subject has no figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absence {
    NotInstalled,
    LeftOut,
    Failed,
}

/// The programs to compare. A program that is not given is not measured, and the output says so.
#[derive(clap::Args, Debug, Default)]
#[command(next_help_heading = "Contestants")]
pub(super) struct ContestantArgs {
    /// The carillon binary
    #[arg(long, value_name = "BIN")]
    carillon: PathBuf,
    /// The released carillon binary, relative to which most aims are set
    #[arg(long, value_name = "BIN")]
    released: Option<PathBuf>,
    /// Script that starts clusters of the released binary [default: scripts/cluster.sh]
    #[arg(long, value_name = "SCRIPT", requires = "released")]
    released_cluster: Option<PathBuf>,
    /// The mosquitto binary
    #[arg(long, value_name = "BIN")]
    mosquitto: Option<PathBuf>,
    /// The flashmq binary
    #[arg(long, value_name = "BIN")]
    flashmq: Option<PathBuf>,
    /// The rumqttd binary
    #[arg(long, value_name = "BIN")]
    rumqttd: Option<PathBuf>,
    /// The nats-server binary; from version 2.10 on it runs with fsync
    #[arg(long, value_name = "BIN")]
    nats: Option<PathBuf>,
    /// Compare Carillon only with these [default: all]
    #[arg(long, value_name = "NAME[,...]", value_delimiter = ',')]
    with: Vec<Subject>,
}

/// The programs that take part in a run.
#[derive(Debug)]
pub(super) struct Lineup<'a> {
    args: &'a ContestantArgs,
    /// The version of each given and selected program, except the Carillon under test.
    versions: BTreeMap<Subject, String>,
    /// The machine's number of cores.
    cores: usize,
}

impl Subject {
    pub(super) fn is_carillon(self) -> bool {
        matches!(self, Self::Carillon | Self::OnCores(_) | Self::Released)
    }

    pub(super) fn in_file_names(self) -> String {
        match self {
            Self::OnCores(cores) => format!("cores{cores}"),
            _ => format!("{self:?}").to_lowercase(),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::Carillon => "Carillon",
            Self::OnCores(cores) => return write!(to, "Carillon on {cores} cores"),
            Self::Released => "released",
            Self::Mosquitto => "mosquitto",
            Self::Flashmq => "FlashMQ",
            Self::Rumqttd => "rumqttd",
            Self::Nats => "NATS",
            Self::Limit => "limit",
        })
    }
}

impl fmt::Display for Absence {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::NotInstalled => "not installed",
            Self::LeftOut => "left out",
            Self::Failed => "failed",
        })
    }
}

impl ContestantArgs {
    fn program(&self, subject: Subject) -> Option<&Path> {
        match subject {
            Subject::Carillon | Subject::OnCores(_) => Some(&self.carillon),
            Subject::Released => self.released.as_deref(),
            Subject::Mosquitto => self.mosquitto.as_deref(),
            Subject::Flashmq => self.flashmq.as_deref(),
            Subject::Rumqttd => self.rumqttd.as_deref(),
            Subject::Nats => self.nats.as_deref(),
            Subject::Limit => None,
        }
    }

    fn absence(&self, subject: Subject) -> Option<Absence> {
        if subject != Subject::Limit && self.program(subject).is_none() {
            return Some(Absence::NotInstalled);
        }
        let is_wanted = subject == Subject::Carillon || self.with.is_empty() || self.with.contains(&subject);
        (!is_wanted).then_some(Absence::LeftOut)
    }
}

impl<'a> Lineup<'a> {
    /// Fails if a selected program does not run.
    pub(super) fn new(args: &'a ContestantArgs, cores: usize) -> Result<Self> {
        ensure!(
            args.carillon.is_file(),
            "the carillon binary {} does not exist; build it with `make build`",
            args.carillon.display()
        );
        let mut versions = BTreeMap::new();
        for subject in
            [Subject::Released, Subject::Mosquitto, Subject::Flashmq, Subject::Rumqttd, Subject::Nats]
        {
            if let Some(program) = args.program(subject).filter(|_| args.absence(subject).is_none()) {
                versions.insert(subject, version(subject, program)?);
            }
        }
        Ok(Self { args, versions, cores })
    }

    /// Returns the subjects to measure, and why the rest are absent. The candidates are Carillon, its release,
    /// `others`, and Carillon on each count in `cores` that is below the machine's.
    pub(super) fn of(
        &self,
        others: impl Iterator<Item = Subject>,
        cores: &[usize],
    ) -> (Vec<Subject>, BTreeMap<Subject, Absence>) {
        let mut present = Vec::new();
        let mut absent = BTreeMap::new();
        let fewer = cores.iter().filter(|cores| **cores < self.cores).map(|cores| Subject::OnCores(*cores));
        for subject in [Subject::Carillon, Subject::Released].into_iter().chain(others).chain(fewer) {
            if let Some(absence) = self.args.absence(subject) {
                absent.insert(subject, absence);
            } else {
                present.push(subject);
            }
        }
        (present, absent)
    }

    pub(super) fn program(&self, subject: Subject) -> Result<&Path> {
        self.args.program(subject).with_context(|| format!("no program was given for {subject}"))
    }

    /// The release may have its own script, because the current one may use options that the release lacks.
    pub(super) fn cluster_script(&self, subject: Subject) -> &Path {
        let own = self.args.released_cluster.as_deref().filter(|_| subject == Subject::Released);
        own.unwrap_or(Path::new(CLUSTER_SCRIPT))
    }

    pub(super) fn nats_can_fsync(&self) -> bool {
        let numbers = self.versions.get(&Subject::Nats).into_iter().flat_map(|version| version.split('.'));
        numbers.map_while(|number| number.parse::<u32>().ok()).ge(NATS_WITH_FSYNC)
    }

    /// Returns the subject's name in the results.
    pub(super) fn name(&self, subject: Subject) -> String {
        match subject {
            Subject::Nats if self.nats_can_fsync() => "NATS, 3 replicas with fsync".to_owned(),
            Subject::Nats => "NATS, 3 replicas without fsync".to_owned(),
            _ => subject.to_string(),
        }
    }

    /// Lists the compared programs with their versions, as part of a sentence.
    pub(super) fn versions(&self) -> String {
        let all: Vec<_> =
            self.versions.iter().map(|(subject, version)| format!("{subject} {version}")).collect();
        if all.is_empty() { "no other broker".to_owned() } else { all.join(", ") }
    }
}

fn version(subject: Subject, program: &Path) -> Result<String> {
    let option = if subject == Subject::Mosquitto { "-h" } else { "--version" };
    let answer = Command::new(program).arg(option).output();
    let answer = answer.with_context(|| format!("run {}, given as {subject}", program.display()))?;
    let said = String::from_utf8_lossy(&[answer.stdout, answer.stderr].concat()).into_owned();
    let version = version_in(&said).map(str::to_owned);
    version.with_context(|| {
        format!("found no version in the output of {} {option}: {}", program.display(), said.trim())
    })
}

/// Returns the first word that looks like a version number.
fn version_in(text: &str) -> Option<&str> {
    let mut words = text.split_whitespace().map(|word| word.trim_start_matches('v'));
    words.find(|word| word.starts_with(|first: char| first.is_ascii_digit()) && word.contains('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lineup(args: &ContestantArgs, cores: usize) -> Lineup<'_> {
        Lineup { args, versions: BTreeMap::new(), cores }
    }

    #[test]
    fn an_unselected_broker_is_omitted_and_one_without_a_path_is_reported_as_absent() {
        let args = ContestantArgs {
            released: Some("old".into()),
            mosquitto: Some("mosquitto".into()),
            with: vec![Subject::Released],
            ..ContestantArgs::default()
        };
        let others = [Subject::Mosquitto, Subject::Flashmq, Subject::Limit];
        let (present, absent) = lineup(&args, 8).of(others.into_iter(), &[2]);
        assert_eq!(present, [Subject::Carillon, Subject::Released]);
        let why = others.map(|subject| absent[&subject]);
        assert_eq!(why, [Absence::LeftOut, Absence::NotInstalled, Absence::LeftOut]);
    }

    #[test]
    fn carillon_is_tried_on_fewer_cores_only_where_the_machine_has_more() {
        let args = ContestantArgs::default();
        let on = |cores| lineup(&args, cores).of(std::iter::empty(), &[2, 4, 8, 16]).0;
        assert_eq!(on(2), [Subject::Carillon]);
        assert_eq!(on(8), [Subject::Carillon, Subject::OnCores(2), Subject::OnCores(4)]);
    }

    #[test]
    fn a_nats_that_cannot_fsync_is_called_so() {
        let args = ContestantArgs::default();
        let name = |said| {
            let versions = [(Subject::Nats, version_in(said).expect("a version").to_owned())].into();
            Lineup { versions, ..lineup(&args, 2) }.name(Subject::Nats)
        };
        assert_eq!(name("nats-server: v2.9.10\n"), "NATS, 3 replicas without fsync");
        assert_eq!(name("nats-server: v2.10.0\n"), "NATS, 3 replicas with fsync");
    }
}
