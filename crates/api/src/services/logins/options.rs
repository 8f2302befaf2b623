//! Converts the options of a login step that need level 8 from and to protobuf.

use cluster_grpc::admin;
use cluster_proto::{
    Feature, Level,
    login::{
        CLIENT_ID, LoginMethod, LoginStep, REQUIRED_CLAIMS_MAX, STEP_OPTIONS_LEN_MAX, StepOptions, USER_NAME,
    },
    owner::IdSharing,
};
use tonic::Status;

use crate::{
    reason::Reason,
    services::validate::{too_much, wrong},
};

const SHARING: [(&str, IdSharing); 3] =
    [("", IdSharing::None), ("step", IdSharing::Step), ("app", IdSharing::App)];

/// `level`: that of the cluster.
pub(super) fn read(asked: &admin::Login, step: &LoginStep, level: Level) -> Result<StepOptions, Status> {
    let mut required: Vec<_> = asked.require.clone().into_iter().collect();
    required.sort();
    if required.len() > REQUIRED_CLAIMS_MAX {
        return Err(too_much("login.require", required.len(), REQUIRED_CLAIMS_MAX, "claims"));
    }
    let len = required.iter().map(|(claim, value)| claim.len() + value.len()).sum::<usize>()
        + asked.user_claim().len()
        + asked.user_prefix.len();
    if len > STEP_OPTIONS_LEN_MAX {
        return Err(too_much(
            "login.require",
            len,
            STEP_OPTIONS_LEN_MAX,
            "bytes together with user_claim and user_prefix",
        ));
    }
    let Some((_, sharing)) = SHARING.into_iter().find(|(name, _)| *name == asked.share_ids) else {
        return Err(wrong(Reason::FieldInvalid, "login.share_ids", "must be step, app or empty"));
    };
    if asked.relabel && !asked.register {
        return Err(wrong(
            Reason::FieldMissing,
            "login.register",
            "relabel needs register, because only registered terminals have an alias and tags",
        ));
    }
    let user_claim = match asked.user_claim.as_deref() {
        None if step.method == LoginMethod::Certificate && level.has(Feature::LoginOptions) => Some("cn"),
        None | Some("") => None,
        // Only the operator knows whether the hook verifies the user name.
        Some(USER_NAME) if matches!(step.method, LoginMethod::Hook(_)) => Some(USER_NAME),
        Some(CLIENT_ID | USER_NAME) => {
            let why = "the client chooses that value itself, so it proves nothing: name another claim, or \
                 require one to equal {mqtt:user}";
            return Err(wrong(Reason::FieldInvalid, "login.user_claim", why));
        }
        claim => claim,
    };
    let user_claim = user_claim.map(str::to_owned);
    let user_prefix = asked.user_prefix.clone();
    Ok(StepOptions { required, user_claim, user_prefix, sharing, relabels: asked.relabel })
}

/// A step that has only these options.
pub(super) fn to_proto(options: StepOptions, method: &LoginMethod) -> admin::Login {
    let sharing = SHARING.into_iter().find(|(_, sharing)| *sharing == options.sharing);
    admin::Login {
        require: options.required.into_iter().collect(),
        user_claim: options.user_claim.or_else(|| (*method == LoginMethod::Certificate).then(String::new)),
        user_prefix: options.user_prefix,
        share_ids: sharing.map(|(name, _)| name.to_owned()).unwrap_or_default(),
        relabel: options.relabels,
        ..admin::Login::default()
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        AppId,
        login::{LoginApp, LoginHook},
    };

    use super::*;

    #[test]
    fn only_a_hook_can_take_its_user_from_the_user_name() {
        let hook =
            LoginHook { url: String::new(), headers: Vec::new(), timeout_ms: 1, calls_max: 1, cache_ms: 0 };
        for (method, claim, is_accepted) in [
            (LoginMethod::Hook(hook.clone()), USER_NAME, true),
            (LoginMethod::Hook(hook), CLIENT_ID, false),
            (LoginMethod::Certificate, USER_NAME, false),
        ] {
            let step = LoginStep {
                id: 1,
                name: "one".to_owned(),
                app: LoginApp::Fixed(AppId::DEFAULT),
                listeners: Vec::new(),
                client_id_prefix: String::new(),
                method,
                trust: String::new(),
                terminal: CLIENT_ID.to_owned(),
                register: None,
            };
            let asked = admin::Login { user_claim: Some(claim.to_owned()), ..admin::Login::default() };
            let stored = read(&asked, &step, Level::V0_3).ok().and_then(|options| options.user_claim);
            assert_eq!(stored.as_deref(), is_accepted.then_some(claim));
        }
    }
}
