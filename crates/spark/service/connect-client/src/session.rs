//! A small client of Spark Connect: one session that runs statements and commands.

use andiron_codecs::result_text::{self, TextRow};
use andiron_plan::proto::config_request::{self, operation};
use andiron_plan::proto::execute_plan_response::ResponseType;
use andiron_plan::proto::{
    self, analyze_plan_request, analyze_plan_response, command::CommandType, plan, relation::RelType,
};
use andiron_plan::spec::{DataType, StructField};
use andiron_values::SparkError;
use futures::future::BoxFuture;
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstCodec;
use tonic_types::StatusExt as _;
use uuid::Uuid;

use super::{CONNECT_MAX, Pending, QueriesClient, QueriesError};

const SERVICE: &str = "spark.connect.SparkConnectService";

/// A session on a server. Dropping it releases the session, which cancels its statements and stops its queries.
pub struct SparkSession {
    caller: Caller,
    is_released: bool,
}

/// The connection, and what identifies the session in each request.
#[derive(Clone)]
struct Caller {
    client: QueriesClient,
    session_id: String,
    user: Option<proto::UserContext>,
}

/// A column of a result.
#[derive(Debug, Clone)]
pub struct Column {
    pub name: String,
    pub data_type: DataType,
    /// The type as DESCRIBE prints it.
    pub type_name: String,
    pub is_numeric: bool,
}

/// The result of a statement, which arrives in chunks.
pub struct Rows {
    /// Empty for a statement without a result.
    pub columns: Vec<Column>,
    caller: Caller,
    responses: Streaming<proto::ExecutePlanResponse>,
    time_zone: String,
}

impl SparkSession {
    /// Connects by a URL as PySpark takes it.
    pub fn connect<'a>(url: &'a str, user: &'a str) -> Pending<'a, Self> {
        Box::pin(async move {
            let client = QueriesClient::connect(url).await?;
            let user = Some(proto::UserContext { user_id: user.to_owned(), ..Default::default() });
            Ok(Self { caller: Caller { client, session_id: Uuid::new_v4().to_string(), user }, is_released: false })
        })
    }

    /// `spark.conf.set`.
    pub fn set<'a>(&'a self, key: &'a str, value: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            let pairs = vec![proto::KeyValue { key: key.to_owned(), value: Some(value.to_owned()) }];
            self.caller.config(operation::OpType::Set(config_request::Set { pairs, silent: None })).await.map(drop)
        })
    }

    /// Runs a command to its end.
    pub fn command(&self, command: CommandType) -> Pending<'_, Vec<ResponseType>> {
        Box::pin(async move {
            let command = proto::Command { command_type: Some(command) };
            let mut responses = self.caller.execute(plan::OpType::Command(command)).await?;
            let mut results = Vec::new();
            while let Some(response) = responses.message().await.map_err(|status| self.caller.failure(&status))? {
                results.extend(response.response_type);
            }
            Ok(results)
        })
    }

    /// Runs a statement, and returns at most `limit` of its rows.
    pub fn sql<'a>(&'a self, text: &'a str, limit: Option<i32>) -> Pending<'a, Rows> {
        Box::pin(self.rows(text, limit))
    }

    async fn rows(&self, text: &str, limit: Option<i32>) -> Result<Rows, QueriesError> {
        let relation = |node| proto::Relation { common: None, rel_type: Some(node) };
        let input = Some(relation(RelType::Sql(proto::Sql { query: text.to_owned(), ..Default::default() })));
        let results = self.command(CommandType::SqlCommand(proto::SqlCommand { input, ..Default::default() })).await?;
        let rows = results.into_iter().find_map(|result| match result {
            ResponseType::SqlCommandResult(result) => result.relation,
            _ => None,
        });
        let mut rows = rows.ok_or_else(|| failed("the server sent no result"))?;
        if let Some(limit) = limit {
            rows = relation(RelType::Limit(Box::new(proto::Limit { input: Some(Box::new(rows)), limit })));
        }

        let keys = vec!["spark.sql.session.timeZone".to_owned()];
        let time_zone = self.caller.config(operation::OpType::Get(config_request::Get { keys })).await?;
        let mut responses = self.caller.execute(plan::OpType::Root(rows)).await?;
        let first = responses.message().await.map_err(|status| self.caller.failure(&status))?;
        let columns = columns(first.and_then(|response| response.schema))?;
        Ok(Rows { columns, caller: self.caller.clone(), responses, time_zone: time_zone.unwrap_or_default() })
    }

    /// The columns of a relation, which may be a stream.
    pub fn columns(&self, rows: proto::Relation) -> Pending<'_, Vec<Column>> {
        Box::pin(async move {
            let plan = Some(proto::Plan { op_type: Some(plan::OpType::Root(rows)) });
            let request = proto::AnalyzePlanRequest {
                session_id: self.caller.session_id.clone(),
                user_context: self.caller.user.clone(),
                analyze: Some(analyze_plan_request::Analyze::Schema(analyze_plan_request::Schema { plan })),
                ..Default::default()
            };
            let response: proto::AnalyzePlanResponse = self.caller.call("AnalyzePlan", request).await?;
            match response.result {
                Some(analyze_plan_response::Result::Schema(result)) => columns(result.schema),
                _ => columns(None),
            }
        })
    }

    /// Cancels the statements that are running.
    pub fn interrupt(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            let request = proto::InterruptRequest {
                session_id: self.caller.session_id.clone(),
                user_context: self.caller.user.clone(),
                interrupt_type: proto::interrupt_request::InterruptType::All.into(),
                ..Default::default()
            };
            self.caller.call("Interrupt", request).await.map(|_: proto::InterruptResponse| ())
        })
    }

    /// Releases the session, and waits for that.
    pub fn close(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.caller.clone().release().await;
            self.is_released = true;
            drop(self);
        })
    }
}

impl Drop for SparkSession {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.is_released, tokio::runtime::Handle::try_current()) {
            runtime.spawn(self.caller.clone().release());
        }
    }
}

impl Rows {
    /// The next rows, with values as `show` prints them.
    pub fn next_text(&mut self) -> Pending<'_, Option<Vec<TextRow>>> {
        Box::pin(self.next(result_text::text_rows))
    }

    /// The next rows as JSON objects.
    pub fn next_json(&mut self) -> Pending<'_, Option<Vec<String>>> {
        Box::pin(self.next(result_text::json_rows))
    }

    async fn next<T>(&mut self, decode: fn(&[u8], &str) -> Result<T, SparkError>) -> Result<Option<T>, QueriesError> {
        while let Some(response) = self.responses.message().await.map_err(|status| self.caller.failure(&status))? {
            if let Some(ResponseType::ArrowBatch(batch)) = response.response_type {
                return decode(&batch.data, &self.time_zone).map(Some).map_err(|error| failed(&error.to_string()));
            }
        }
        Ok(None)
    }
}

impl Caller {
    async fn execute(&self, plan: plan::OpType) -> Result<Streaming<proto::ExecutePlanResponse>, QueriesError> {
        let message = proto::ExecutePlanRequest {
            session_id: self.session_id.clone(),
            user_context: self.user.clone(),
            plan: Some(proto::Plan { op_type: Some(plan) }),
            ..Default::default()
        };
        let mut client = self.client.clone();
        let (request, path) = client.prepare(SERVICE, "ExecutePlan", message).await?;
        let responses = client.grpc.server_streaming(request, path, ProstCodec::default()).await;
        responses.map(tonic::Response::into_inner).map_err(|status| self.failure(&status))
    }

    /// Returns the first value of the response.
    async fn config(&self, operation: operation::OpType) -> Result<Option<String>, QueriesError> {
        let request = proto::ConfigRequest {
            session_id: self.session_id.clone(),
            user_context: self.user.clone(),
            operation: Some(config_request::Operation { op_type: Some(operation) }),
            ..Default::default()
        };
        let response: proto::ConfigResponse = self.call("Config", request).await?;
        Ok(response.pairs.into_iter().find_map(|pair| pair.value))
    }

    /// If this fails, the session expires.
    async fn release(self) {
        let session_id = self.session_id.clone();
        let user_context = self.user.clone();
        let request = proto::ReleaseSessionRequest { session_id, user_context, ..Default::default() };
        let released = self.call::<_, proto::ReleaseSessionResponse>("ReleaseSession", request);
        let _ = tokio::time::timeout(CONNECT_MAX, released).await;
    }

    async fn call<In, Out>(&self, method: &str, message: In) -> Result<Out, QueriesError>
    where
        In: prost::Message + Send + Sync + 'static,
        Out: prost::Message + Default + Send + Sync + 'static,
    {
        let mut client = self.client.clone();
        let (request, path) = client.prepare(SERVICE, method, message).await?;
        let response = client.grpc.unary(request, path, ProstCodec::default()).await;
        response.map(tonic::Response::into_inner).map_err(|status| self.failure(&status))
    }

    fn failure(&self, status: &Status) -> QueriesError {
        match self.client.failure(status) {
            QueriesError::Refused { reason, .. } if status.code() == Code::Internal => {
                let class = status.get_details_error_info().and_then(|mut info| info.metadata.remove("errorClass"));
                QueriesError::Failed { class, message: reason }
            }
            QueriesError::Unsupported { url } => QueriesError::Unreachable { url },
            other => other,
        }
    }
}

fn failed(message: &str) -> QueriesError {
    QueriesError::Failed { class: None, message: message.to_owned() }
}

fn columns(schema: Option<proto::DataType>) -> Result<Vec<Column>, QueriesError> {
    match schema.as_ref().map(andiron_plan::connect::data_type_from_proto) {
        Some(Ok(DataType::Struct(schema))) => Ok(schema.fields.into_iter().map(column).collect()),
        _ => Err(failed("the server sent no schema")),
    }
}

fn column(field: StructField) -> Column {
    use DataType::{Byte, Decimal, Double, Float, Integer, Long, Short};
    Column {
        name: field.name,
        type_name: andiron_plan::types::simple_string(&field.data_type),
        is_numeric: matches!(field.data_type, Byte | Short | Integer | Long | Float | Double | Decimal { .. }),
        data_type: field.data_type,
    }
}
