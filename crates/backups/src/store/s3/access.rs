//! Finds the server, the region and the credentials in the settings, and else in the variables of the AWS tools.

use std::collections::BTreeMap;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

use crate::settings::{S3Options, check_endpoint, check_region};

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const TOKEN: &str = "AWS_SESSION_TOKEN";
/// The variables with which a container platform says where it issues credentials.
const OF_PLATFORM: [&str; 5] = [
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];

type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Without an access key the library would call the cloud's metadata service, so that case fails unless it is wanted.
pub(super) fn builder(options: &S3Options, variable: Lookup<'_>) -> Result<AmazonS3Builder, String> {
    let variable = |name: &str| variable(name).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
    let or_variables =
        |set: &Option<String>, names: [&str; 2]| set.clone().or_else(|| names.into_iter().find_map(variable));
    let mut builder = AmazonS3Builder::new();
    if let Some(endpoint) = or_variables(&options.endpoint, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]) {
        check_endpoint(&endpoint).map_err(|why| format!("the S3 endpoint {why}"))?;
        builder = builder.with_endpoint(endpoint);
    }
    if let Some(region) = or_variables(&options.region, ["AWS_REGION", "AWS_DEFAULT_REGION"]) {
        check_region(&region).map_err(|why| format!("the S3 region {why}"))?;
        builder = builder.with_region(region);
    }
    if let Some(path) = &options.credentials_file {
        let with_path = |why: String| format!("{}: {why}", path.display());
        let text = carillon_text::read(path).map_err(|error| with_path(error.to_string()))?;
        let values = parse(&text).map_err(with_path)?;
        return with_key(builder, &|name: &str| values.get(name).cloned()).map_err(with_path);
    }
    if variable(KEY_ID).is_some() || variable(SECRET).is_some() {
        return with_key(builder, &variable);
    }
    if !options.instance_credentials {
        return Err(format!(
            "there is no access key for S3: name a file in backup.s3_credentials_file (for a command, \
             --s3-credentials-file), or set {KEY_ID} and {SECRET}"
        ));
    }
    for name in OF_PLATFORM {
        if let (Some(value), Ok(key)) =
            (variable(name), name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>())
        {
            builder = builder.with_config(key, value);
        }
    }
    Ok(builder)
}

fn with_key(builder: AmazonS3Builder, value: Lookup<'_>) -> Result<AmazonS3Builder, String> {
    let checked = |name: &str| match value(name) {
        Some(value) if value.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(value),
        Some(_) => Err(format!("{name} has a space or a special character: copy the value again")),
        None => Err(format!("{name} is missing: set both {KEY_ID} and {SECRET}")),
    };
    let builder = builder.with_access_key_id(checked(KEY_ID)?).with_secret_access_key(checked(SECRET)?);
    Ok(if value(TOKEN).is_some() { builder.with_token(checked(TOKEN)?) } else { builder })
}

/// Reads `NAME=VALUE` lines, as in a file of variables, or in the default profile of `~/.aws/credentials`.
fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let (mut values, mut is_default) = (BTreeMap::new(), true);
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        if line.starts_with('[') {
            is_default = line == "[default]";
        } else if is_default && !line.is_empty() && !line.starts_with(['#', ';']) {
            let assignment = line.strip_prefix("export ").unwrap_or(line).split_once('=');
            let (name, value) =
                assignment.ok_or_else(|| format!("line {number} must have the form NAME=VALUE"))?;
            let value = value.trim().trim_matches(['"', '\'']);
            if !value.is_empty() {
                values.insert(name.trim().to_ascii_uppercase(), value.to_owned());
            }
        }
    }
    if values.is_empty() && !is_default {
        return Err("only the profile [default] is read: rename the profile".to_owned());
    }
    Ok(values)
}

/// These tests only configure a client. None builds one, so none can send a request.
#[cfg(test)]
mod tests {
    use super::*;

    fn no_variable(_: &str) -> Option<String> {
        None
    }

    fn key_in(text: &str) -> Result<[Option<String>; 2], String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let options = S3Options { credentials_file: Some(file.path().to_owned()), ..S3Options::default() };
        let builder = builder(&options, &no_variable)?;
        let keys = [AmazonS3ConfigKey::AccessKeyId, AmazonS3ConfigKey::SecretAccessKey];
        Ok(keys.map(|key| builder.get_config_value(&key)))
    }

    #[test]
    fn a_missing_access_key_is_an_error_even_on_a_container_platform() {
        let platform = |name: &str| OF_PLATFORM.contains(&name).then(|| "x".to_owned());
        assert!(builder(&S3Options::default(), &platform).unwrap_err().contains("no access key"));
        assert!(key_in("").unwrap_err().contains("AWS_ACCESS_KEY_ID is missing"));
    }

    #[test]
    fn a_setting_wins_over_its_variable() {
        let variable = |name: &str| (!name.contains("ENDPOINT")).then(|| "variable".to_owned());
        let region = |region: Option<&str>| {
            let options = S3Options { region: region.map(str::to_owned), ..S3Options::default() };
            builder(&options, &variable).unwrap().get_config_value(&AmazonS3ConfigKey::Region).unwrap()
        };
        assert_eq!([region(Some("set")), region(None)], ["set", "variable"]);
    }

    #[test]
    fn a_file_of_variables_and_a_file_of_profiles_give_the_same_key() {
        for text in [
            "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b=\n",
            "\u{feff}# S3\r\nexport AWS_ACCESS_KEY_ID='id'\r\nexport AWS_SECRET_ACCESS_KEY=\"a/b=\" ",
            "[default]\naws_access_key_id = id\naws_secret_access_key = a/b=\n\n[other]\naws_access_key_id = x",
        ] {
            assert_eq!(key_in(text), Ok(["id", "a/b="].map(|it| Some(it.to_owned()))), "{text}");
        }
    }

    #[test]
    fn a_faulty_file_is_refused_without_being_quoted() {
        let faults = [
            ("id:hidden", "line 1"),
            ("[other]\naws_access_key_id = hidden", "[default]"),
            ("AWS_ACCESS_KEY_ID=hidden", "AWS_SECRET_ACCESS_KEY is missing"),
            ("AWS_ACCESS_KEY_ID=hidden\u{a0}x\nAWS_SECRET_ACCESS_KEY=x", "special character"),
        ];
        for (text, expected) in faults {
            let why = key_in(text).unwrap_err();
            assert!(why.contains(expected) && !why.contains("hidden"), "{why}");
        }
    }
}
