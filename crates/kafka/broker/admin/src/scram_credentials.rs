//! DescribeUserScramCredentials and AlterUserScramCredentials. The credentials themselves are never returned.

use std::collections::BTreeMap;

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{Request, Response};
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use andiron_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

use crate::forward::forward_whole;

pub(crate) fn describe(call: &Call<'_>, request: DescribeUserScramCredentialsRequest, responder: Responder) {
    let response = DescribeUserScramCredentialsResponse::default();
    let snapshot = call.snapshot();
    let mut users: BTreeMap<String, usize> = BTreeMap::new();
    match request.users.as_deref() {
        Some([_, ..]) => {
            request.users.iter().flatten().for_each(|user| *users.entry(user.name.to_string()).or_default() += 1);
        }
        // An empty list means all users.
        Some([]) | None => {
            users.extend(snapshot.image.scram_credentials().map(|credential| (credential.name.clone(), 1)));
        }
    }

    let results = users.into_iter().map(|(user, count)| {
        let result = DescribeUserScramCredentialsResult::default().with_user(StrBytes::from_string(user.clone()));
        let refused = |result: DescribeUserScramCredentialsResult, error: ErrorCode, message: String| {
            result.with_error_code(error.code()).with_error_message(Some(StrBytes::from_string(message)))
        };
        if count > 1 {
            let message =
                format!("Cannot describe SCRAM credentials for the same user twice in a single request: {user}");
            return refused(result, ErrorCode::DuplicateResource, message);
        }
        let infos = infos(&snapshot.image, &user);
        if infos.is_empty() {
            let message = format!("Attempt to describe a user credential that does not exist: {user}");
            return refused(result, ErrorCode::ResourceNotFound, message);
        }
        result.with_credential_infos(infos)
    });
    let results = results.collect();
    responder.send(&response.with_results(results));
}

fn infos(image: &Image, user: &str) -> Vec<CredentialInfo> {
    let of = image.scram_credentials().filter(|credential| credential.name == user);
    of.map(|credential| {
        CredentialInfo::default().with_mechanism(credential.mechanism).with_iterations(credential.iterations)
    })
    .collect()
}

pub(crate) fn alter(call: &Call<'_>, request: AlterUserScramCredentialsRequest, responder: Responder) {
    let convert = |result| match result {
        Response::AlterUserScramCredentials(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, Request::AlterUserScramCredentials, responder, convert);
}
