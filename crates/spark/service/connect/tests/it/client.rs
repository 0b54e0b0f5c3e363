//! A minimal Spark Connect client, made of tonic's generic calls and the messages of the crate `plan`.

use andiron_plan::proto as p;
use tonic::{Request, Response, Status, Streaming, codegen::http::uri::PathAndQuery, transport::Channel};

pub struct Client(tonic::client::Grpc<Channel>);

macro_rules! call {
    ($name:ident, $kind:ident, $path:literal, $input:ty => $output:ty) => {
        pub async fn $name(&mut self, request: $input) -> Result<Response<$output>, Status> {
            self.0.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let path = PathAndQuery::from_static(concat!("/spark.connect.SparkConnectService/", $path));
            self.0.$kind(Request::new(request), path, tonic_prost::ProstCodec::default()).await
        }
    };
}

impl Client {
    pub async fn connect(address: String) -> Result<Client, tonic::transport::Error> {
        let channel = Channel::from_shared(address).unwrap().connect().await?;
        Ok(Client(tonic::client::Grpc::new(channel)))
    }

    pub async fn add_artifacts(
        &mut self,
        requests: impl tokio_stream::Stream<Item = p::AddArtifactsRequest> + Send + 'static,
    ) -> Result<Response<p::AddArtifactsResponse>, Status> {
        self.0.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::from_static("/spark.connect.SparkConnectService/AddArtifacts");
        self.0.client_streaming(Request::new(requests), path, tonic_prost::ProstCodec::default()).await
    }

    call!(analyze_plan, unary, "AnalyzePlan", p::AnalyzePlanRequest => p::AnalyzePlanResponse);
    call!(artifact_status, unary, "ArtifactStatus", p::ArtifactStatusesRequest => p::ArtifactStatusesResponse);
    call!(config, unary, "Config", p::ConfigRequest => p::ConfigResponse);
    call!(execute_plan, server_streaming, "ExecutePlan", p::ExecutePlanRequest => Streaming<p::ExecutePlanResponse>);
    call!(fetch_error_details, unary, "FetchErrorDetails", p::FetchErrorDetailsRequest => p::FetchErrorDetailsResponse);
    call!(interrupt, unary, "Interrupt", p::InterruptRequest => p::InterruptResponse);
    call!(reattach_execute, server_streaming, "ReattachExecute", p::ReattachExecuteRequest => Streaming<p::ExecutePlanResponse>);
    call!(release_execute, unary, "ReleaseExecute", p::ReleaseExecuteRequest => p::ReleaseExecuteResponse);
    call!(release_session, unary, "ReleaseSession", p::ReleaseSessionRequest => p::ReleaseSessionResponse);
}
