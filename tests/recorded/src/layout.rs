//! Describes the postcard layouts of types as text, and compares them with the released layouts.
//!
//! A struct has one line per field, and an enum one line per variant:
//!
//! ```text
//! enum Step
//!   0 Begin { push: u64, target: u32 }
//!   1 Receive
//! ```
//!
//! A struct never changes, an enum grows only at its end, and new types may be added. Nothing may be added to a
//! released level, because nodes of that level would not understand each other. An item that is renamed in Rust keeps
//! its old name here through `#[serde(rename = "...")]`.
#![allow(dead_code, reason = "each test uses its part")]
use std::{collections::BTreeMap, path::Path};

use cluster_proto::level::{Level, RELEASED};
use serde::{Serialize, de::DeserializeOwned};
use serde_reflection::{ContainerFormat, Format, Named, Samples, Tracer, TracerConfig, VariantFormat};

/// Collects the layouts of types. One collection cannot hold two types with the same name.
#[derive(Debug)]
pub struct Layouts {
    tracer: Tracer,
    samples: Samples,
}

impl Default for Layouts {
    fn default() -> Self {
        Self::new()
    }
}

impl Layouts {
    pub fn new() -> Self {
        // A terminal id must not be empty.
        let config = TracerConfig::default().default_borrowed_str_value("x").record_samples_for_structs(true);
        // A bundle takes only the bytes of a message.
        let config = config.default_borrowed_bytes_value(&[0; 13]);
        Self { tracer: Tracer::new(config), samples: Samples::new() }
    }

    /// Adds a sample value for a type that validates when it is deserialised. Call this before adding the types that
    /// contain it.
    #[must_use]
    pub fn with_value(mut self, value: &impl Serialize) -> Self {
        self.tracer.trace_value(&mut self.samples, value).expect("trace a value");
        self
    }

    /// Adds a type and the types within it. Nested enums must be added separately.
    #[must_use]
    pub fn with<T: DeserializeOwned>(mut self) -> Self {
        let traced = self.tracer.trace_type::<T>(&self.samples);
        traced.unwrap_or_else(|error| panic!("trace {}: {error}", std::any::type_name::<T>()));
        self
    }

    pub fn text(self) -> String {
        let registry = self.tracer.registry().expect("every enum inside is named by itself");
        registry.iter().map(|(name, layout)| container(name, layout)).collect::<Vec<_>>().join("\n")
    }
}

/// Asserts that the current layouts are compatible with those recorded in the file.
pub fn assert_kept(path: &Path, now: &str) {
    let kept = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let broken = broken(&kept, now);
    assert!(
        broken.is_empty(),
        "{}: what is stored, logged or sent never changes; a new variant comes last, a new field in a new type.\n{}",
        path.display(),
        broken.join("\n")
    );
    let is_released = RELEASED.iter().any(|(level, _)| *level == Level::NEWEST.number());
    assert!(
        !is_released || kept == now,
        "{}: level {} is released: what is new begins the next one",
        path.display(),
        Level::NEWEST
    );
}

/// Writes the current layouts to the file, after checking that they only add to it.
pub fn keep(path: &Path, now: &str) {
    if path.exists() {
        assert_kept(path, now);
    }
    std::fs::write(path, now).expect("write");
}

/// Describes each released type whose layout has changed.
fn broken(kept: &str, now: &str) -> Vec<String> {
    let now: BTreeMap<_, _> = types(now).collect();
    let is_same = |(name, lines): &(&str, Vec<&str>)| match now.get(name) {
        Some(now) if name.starts_with("enum ") => now.starts_with(lines),
        Some(now) => now == lines,
        None => false,
    };
    let broken = types(kept).filter(|kept| !is_same(kept));
    broken
        .map(|(name, lines)| {
            let now = now.get(name).map_or("  no more".to_owned(), |lines| lines.join("\n"));
            format!("{name} was\n{}\nand is\n{now}", lines.join("\n"))
        })
        .collect()
}

/// Splits the text into types, each with its heading and its lines.
fn types(text: &str) -> impl Iterator<Item = (&str, Vec<&str>)> {
    text.split("\n\n").filter_map(|block| {
        let mut lines = block.lines();
        Some((lines.next()?, lines.collect()))
    })
}

fn container(name: &str, layout: &ContainerFormat) -> String {
    let (kind, lines) = match layout {
        ContainerFormat::UnitStruct => ("struct", Vec::new()),
        ContainerFormat::NewTypeStruct(content) => ("struct", vec![format(content)]),
        ContainerFormat::TupleStruct(fields) => ("struct", fields.iter().map(format).collect()),
        ContainerFormat::Struct(fields) => ("struct", fields.iter().map(field).collect()),
        ContainerFormat::Enum(variants) => {
            ("enum", variants.iter().map(|(index, of)| format!("{index} {}", variant(of))).collect())
        }
    };
    let lines: String = lines.iter().map(|line: &String| format!("  {line}\n")).collect();
    format!("{kind} {name}\n{lines}")
}

fn variant(Named { name, value }: &Named<VariantFormat>) -> String {
    match value {
        VariantFormat::Variable(_) | VariantFormat::Unit => name.clone(),
        VariantFormat::NewType(content) => format!("{name}({})", format(content)),
        VariantFormat::Tuple(fields) => format!("{name}({})", list(fields, format)),
        VariantFormat::Struct(fields) => format!("{name} {{ {} }}", list(fields, field)),
    }
}

fn field(Named { name, value }: &Named<Format>) -> String {
    format!("{name}: {}", format(value))
}

fn format(of: &Format) -> String {
    match of {
        Format::TypeName(name) => name.clone(),
        Format::Option(of) => format!("Option<{}>", format(of)),
        Format::Seq(of) => format!("[{}]", format(of)),
        Format::Map { key, value } => format!("{{{}: {}}}", format(key), format(value)),
        Format::Tuple(fields) => format!("({})", list(fields, format)),
        Format::TupleArray { content, size } => format!("[{}; {size}]", format(content)),
        // A primitive type, such as `U64`.
        simple => format!("{simple:?}").to_lowercase(),
    }
}

fn list<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    items.iter().map(text).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_layout_may_only_grow_at_the_end_of_an_enum() {
    let kept = "enum E\n  0 A\n  1 B { x: u32 }\n\nstruct S\n  a: u32\n  b: str\n";
    let changes = [
        ("  1 B { x: u32 }", "  1 B { x: u32 }\n  2 C", true),
        ("struct S", "struct N\n\nstruct S", true),
        ("  0 A\n  1 B", "  0 C\n  1 A\n  2 B", false),
        ("x: u32 }", "x: u32, y: u32 }", false),
        ("  0 A", "  0 C", false),
        ("  b: str", "  b: str\n  c: u32", false),
        ("a: u32", "a: u64", false),
        ("  a: u32\n  b: str", "  b: str\n  a: u32", false),
        ("struct S", "struct T", false),
    ];
    for (from, to, is_allowed) in changes {
        let now = kept.replace(from, to);
        assert_eq!(broken(kept, &now).is_empty(), is_allowed, "{now}");
    }
}
