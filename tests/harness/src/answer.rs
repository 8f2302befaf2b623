//! Extracts fields from the command line's `--json` output. A field is found by its name at any depth, without a JSON
//! parser.

/// Returns the number in the field `name`.
pub fn number(json: &str, name: &str) -> u64 {
    let digits: String = after(json, name).chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or_else(|_| panic!("{name} is not a number in {json}"))
}

/// Returns the string in the field `name`, which must have no escapes.
pub fn text(json: &str, name: &str) -> String {
    let text = after(json, name).strip_prefix('"').and_then(|rest| rest.split('"').next());
    text.unwrap_or_else(|| panic!("{name} is not a string in {json}")).to_owned()
}

/// Returns the list of strings in the field `name`, which must have no escapes.
pub fn texts(json: &str, name: &str) -> Vec<String> {
    let list = after(json, name).strip_prefix('[').and_then(|rest| rest.split(']').next());
    let list = list.unwrap_or_else(|| panic!("{name} is not a list in {json}"));
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

fn after<'a>(json: &'a str, name: &str) -> &'a str {
    let (_, rest) = json.split_once(&format!("\"{name}\":")).unwrap_or_else(|| panic!("no {name} in {json}"));
    rest.trim_start()
}
