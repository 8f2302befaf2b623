//! The text form of audience expressions, used by `carillon push --to` and the API's `expression` field.
//!
//! ```text
//! or      = and { "or" and }
//! and     = not { "and" not }
//! not     = "not" not | "(" or ")" | "users(" or ")" | leaf
//! leaf    = "terminal:" values | "alias:" values | "user:" values | "tag:" value "=" values
//!         | "topic" | "all" | "online" | "offline"
//!         | "delivered:" push | "pending:" push | "sample:" percent "-" percent "%" | "seen:" days "d"
//!         | "displayed:" push | "opened:" push | "saved:" value | "tag:" value ( "<" | "<=" | ">=" | ">" ) bound
//!         | "woken:" push | "unwakeable:" push | "handed-over:" push
//!         | "has:" value | "language:" values | "zone:" values | "address:" values
//! values  = value { "," value }
//! value   = characters without spaces, parentheses and commas | '"' any characters, \" and \\ '"'
//! percent = digits [ "." digit [ digit ] ]
//! ```
//!
//! [`parse`] reads this form and [`Text`] writes it. Parsing the written text returns the same expression.

mod parse;
mod text;

pub use self::{
    parse::{ParseError, names_user, parse},
    text::Text,
};

/// Returns whether `c` ends an unquoted value.
fn ends_value(c: char) -> bool {
    c.is_whitespace() || matches!(c, '(' | ')' | ',')
}
