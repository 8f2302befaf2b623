//! Runs every target on its seeds, and on 2,000 mutations each. `SEED` chooses other mutations. A seed whose name begins
//! with `valid-` must be accepted.

use std::{fs, panic::catch_unwind, path::Path};

use fuzz_parsers::{TARGETS, Target};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

const MUTATIONS_PER_TARGET: usize = 2_000;
const SPECIAL_BYTES: &[u8] = b"\0\x01\x7f\x80\xff\n\r \"\\,:/#+$%{}[]()09";

/// File names and contents, sorted.
fn seeds(target: &str) -> Vec<(String, Vec<u8>)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    let files = fs::read_dir(directory).expect("the target has a corpus").map(|file| {
        let file = file.expect("the corpus can be listed");
        (
            file.file_name().to_string_lossy().into_owned(),
            fs::read(file.path()).expect("the seed is readable"),
        )
    });
    let mut seeds: Vec<_> = files.collect();
    seeds.sort();
    seeds
}

fn mutate(input: &mut Vec<u8>, other: &[u8], random: &mut StdRng) {
    let mut range = |len: usize| {
        let start = random.random_range(0..=len);
        start..len.min(start + random.random_range(0..16))
    };
    let (here, there) = (range(input.len()), range(other.len()));
    let one = here.start..input.len().min(here.start + 1);
    let (replaced, new) = match random.random_range(0..8) {
        0 => (here.start..input.len(), Vec::new()),
        1 => (here, Vec::new()),
        2 => (here, other[there].to_vec()),
        3 => (here.start..here.start, input[here].repeat(random.random_range(1..40))),
        4 | 5 => (one, vec![random.random()]),
        _ => (one, SPECIAL_BYTES.choose(random).into_iter().copied().collect()),
    };
    input.splice(replaced, new);
}

fn run(name: &str, target: Target, input: &[u8], context: &str) -> bool {
    catch_unwind(|| target(input))
        .unwrap_or_else(|_| panic!("{name} fails on b\"{}\" ({context})", input.escape_ascii()))
}

#[test]
fn every_target_accepts_its_valid_seeds_and_survives_the_others() {
    for (name, target) in TARGETS {
        let seeds = seeds(name);
        assert!(seeds.iter().any(|(file, _)| file.starts_with("valid-")), "{name} has no valid seed");
        for (file, seed) in seeds {
            assert!(run(name, target, &seed, &file) || !file.starts_with("valid-"), "{name} refuses {file}");
        }
    }
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("SEED is a number"));
    let replay = format!("replay: SEED={seed} cargo test --workspace --test mutated_seeds");
    for (name, target) in TARGETS {
        let (seeds, mut random) = (seeds(name), StdRng::seed_from_u64(seed));
        for (_, original) in seeds.iter().cycle().take(MUTATIONS_PER_TARGET) {
            let mut input = original.clone();
            for _ in 0..random.random_range(1..=4) {
                let (_, other) = seeds.choose(&mut random).expect("there are seeds");
                mutate(&mut input, other, &mut random);
            }
            run(name, target, &input, &replay);
        }
    }
}
