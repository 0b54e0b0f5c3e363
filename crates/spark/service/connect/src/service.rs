//! Routes Spark Connect's gRPC methods. The crate `plan` generates only the messages, not a service.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use andiron_plan::proto;
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::{Grpc, NamedService},
};

use crate::{access::Access, codec::ConnectCodec, limits::MESSAGE_BYTES_MAX, service_state::ServiceState};

#[derive(Clone)]
pub(super) struct ConnectService {
    service_state: Arc<ServiceState>,
}

impl ConnectService {
    pub(super) fn new(service_state: Arc<ServiceState>) -> Self {
        Self { service_state }
    }
}

impl NamedService for ConnectService {
    const NAME: &'static str = "spark.connect.SparkConnectService";
}

/// Adapts a handler function to the `Service` trait that tonic requires.
pub(super) struct Handler<F>(pub(super) F);

impl<F, In, Out, Reply> Service<Request<In>> for Handler<F>
where
    F: FnMut(Request<In>) -> Reply,
    Reply: Future<Output = Result<Response<Out>, Status>> + Send + 'static,
{
    type Response = Response<Out>;
    type Error = Status;
    type Future = Reply;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<In>) -> Reply {
        (self.0)(request)
    }
}

pub(super) fn grpc<Out, In>() -> Grpc<ConnectCodec<Out, In>>
where
    Out: prost::Message + Send + 'static,
    In: prost::Message + Default + Send + 'static,
{
    Grpc::new(ConnectCodec::new())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Dispatches a `unary` or `server_streaming` method, if `$check` accepts the caller's access and message.
macro_rules! dispatch {
    ($kind:ident, $check:expr, $service_state:expr, $request:expr, $input:ty => $output:ty, $method:ident $(, $of_access:expr)?) => {
        Box::pin(async move {
            let handler = Handler(move |request: Request<$input>| {
                let service_state = Arc::clone(&$service_state);
                async move {
                    let check: fn(&Access, &$input) -> Result<(), Status> = $check;
                    let (_, extensions, message) = request.into_parts();
                    let access = Access::of(&extensions)?;
                    check(access, &message)?;
                    service_state.$method(message $(, $of_access(access))?).await.map(Response::new)
                }
            });
            Ok(grpc::<$output, $input>().$kind(handler, $request).await)
        })
    };
}

pub(super) use dispatch;

/// Dispatches a unary method of a session.
macro_rules! unary {
    ($($call:tt)*) => {
        dispatch!(unary, |access, message| access.check_user(message.user_context.as_ref()), $($call)*)
    };
}

/// Dispatches a server-streaming method of a session.
macro_rules! streaming {
    ($($call:tt)*) => {
        dispatch!(server_streaming, |access, message| access.check_user(message.user_context.as_ref()), $($call)*)
    };
}

impl Service<http::Request<Body>> for ConnectService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        use proto as p;
        let service_state = Arc::clone(&self.service_state);
        let method = request.uri().path().rsplit('/').next().unwrap_or("").to_owned();
        match method.as_str() {
            "Config" => unary!(service_state, request, p::ConfigRequest => p::ConfigResponse, config),
            "AnalyzePlan" => {
                unary!(service_state, request, p::AnalyzePlanRequest => p::AnalyzePlanResponse, analyze_plan)
            }
            "ExecutePlan" => {
                streaming!(service_state, request, p::ExecutePlanRequest => p::ExecutePlanResponse, execute_plan)
            }
            "ReattachExecute" => {
                streaming!(service_state, request, p::ReattachExecuteRequest => p::ExecutePlanResponse, reattach_execute)
            }
            "ReleaseExecute" => {
                unary!(service_state, request, p::ReleaseExecuteRequest => p::ReleaseExecuteResponse, release_execute)
            }
            "ReleaseSession" => {
                unary!(service_state, request, p::ReleaseSessionRequest => p::ReleaseSessionResponse, release_session)
            }
            "Interrupt" => unary!(service_state, request, p::InterruptRequest => p::InterruptResponse, interrupt),
            "ArtifactStatus" => {
                unary!(service_state, request, p::ArtifactStatusesRequest => p::ArtifactStatusesResponse, artifact_status)
            }
            "FetchErrorDetails" => unary!(
                service_state, request, p::FetchErrorDetailsRequest => p::FetchErrorDetailsResponse, fetch_error_details
            ),
            "CloneSession" => {
                unary!(service_state, request, p::CloneSessionRequest => p::CloneSessionResponse, clone_session)
            }
            "GetStatus" => unary!(service_state, request, p::GetStatusRequest => p::GetStatusResponse, get_status),
            "AddArtifacts" => Box::pin(async move {
                let handler = Handler(move |request: Request<Streaming<p::AddArtifactsRequest>>| {
                    let service_state = Arc::clone(&service_state);
                    async move {
                        let access = Access::of(request.extensions())?.clone();
                        service_state.add_artifacts(&access, request.into_inner()).await.map(Response::new)
                    }
                });
                let mut grpc = grpc::<p::AddArtifactsResponse, p::AddArtifactsRequest>();
                Ok(grpc.client_streaming(handler, request).await)
            }),
            _ => Box::pin(async move {
                let text = format!("Method not found: spark.connect.SparkConnectService/{method}");
                Ok(Status::unimplemented(text).into_http())
            }),
        }
    }
}
