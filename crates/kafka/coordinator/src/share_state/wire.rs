//! The APIs 83 to 87 as operations and replies, in both directions: a node serves them and sends them.

use andiron_protocol::kafka::protocol::{Request, StrBytes};
use andiron_protocol::messages::{self, read_share_group_state_response, write_share_group_state_request};
use andiron_protocol::{ErrorCode, Uuid};

use super::{Answer, Operation, Reply, ShareState, StateBatch, StateError, StateSummary, StateWrite};

/// A value for each partition, as requests and responses list them.
pub type ByTopic<T> = Vec<(Uuid, Vec<(i32, T)>)>;

/// A request to share coordinators.
pub trait StateRequest: Request + Clone + Send + 'static {
    /// Operations of other APIs have no place in the request.
    fn new(group: &str, operations: ByTopic<Operation>) -> Self;

    fn group(&self) -> &str;

    fn operations(&self) -> ByTopic<Operation>;

    fn response(replies: ByTopic<Reply>) -> Self::Response;

    fn replies(response: Self::Response) -> ByTopic<Reply>;
}

/// Converts batches between the types that each message has for them.
macro_rules! batches {
    ($from:expr, $to:ty) => {{
        let convert = |from| {
            let mut to = <$to>::default();
            (to.first_offset, to.last_offset, to.delivery_state, to.delivery_count) = from;
            to
        };
        $from.iter().map(|b| (b.first_offset, b.last_offset, b.delivery_state, b.delivery_count)).map(convert).collect()
    }};
}

/// Implements the trait from the conversions of one partition's operation and answer, each to the wire and from it.
macro_rules! state_request {
    (
        $request:ident in $requests:ident::$topic:ident, $responses:ident::$result:ident;
        $operation:pat => |$data:ident| $to_data:expr, $from_data:expr;
        $answer:pat => |$one:ident| $to_result:expr, $from_result:expr;
    ) => {
        impl StateRequest for messages::$request {
            fn new(group: &str, operations: ByTopic<Operation>) -> Self {
                let partition = |(index, operation)| {
                    let $operation = operation else { return None };
                    let $data = messages::$requests::PartitionData::default().with_partition(index);
                    Some($to_data)
                };
                let topics = operations.into_iter().map(|(id, partitions)| {
                    let partitions = partitions.into_iter().filter_map(partition).collect();
                    messages::$requests::$topic::default().with_topic_id(id).with_partitions(partitions)
                });
                Self::default()
                    .with_group_id(StrBytes::from_string(group.to_owned()).into())
                    .with_topics(topics.collect())
            }

            fn group(&self) -> &str {
                &self.group_id
            }

            fn operations(&self) -> ByTopic<Operation> {
                let partition = |$data: &messages::$requests::PartitionData| ($data.partition, $from_data);
                self.topics
                    .iter()
                    .map(|topic| (topic.topic_id, topic.partitions.iter().map(partition).collect()))
                    .collect()
            }

            fn response(replies: ByTopic<Reply>) -> Self::Response {
                let partition = |(index, reply): (i32, Reply)| {
                    let $one = messages::$responses::PartitionResult::default().with_partition(index);
                    match reply {
                        Ok($answer) => $to_result,
                        Ok(_) => $one.with_error_code(ErrorCode::UnknownServerError.code()),
                        Err(error) => {
                            $one.with_error_code(error.code.code()).with_error_message(Some(error.message.into()))
                        }
                    }
                };
                let topics = replies.into_iter().map(|(id, partitions)| {
                    let partitions = partitions.into_iter().map(partition).collect();
                    messages::$responses::$result::default().with_topic_id(id).with_partitions(partitions)
                });
                Self::Response::default().with_results(topics.collect())
            }

            fn replies(response: Self::Response) -> ByTopic<Reply> {
                let partition = |$one: &messages::$responses::PartitionResult| {
                    ($one.partition, check($one.error_code, $one.error_message.as_deref()).map(|()| $from_result))
                };
                let topics = response.results.iter();
                topics.map(|topic| (topic.topic_id, topic.partitions.iter().map(partition).collect())).collect()
            }
        }
    };
}

fn check(code: i16, message: Option<&str>) -> Result<(), StateError> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(StateError { code, message: message.map_or_else(|| code.message(), str::to_owned) }),
    }
}

state_request! {
    InitializeShareGroupStateRequest in initialize_share_group_state_request::InitializeStateData,
        initialize_share_group_state_response::InitializeStateResult;
    Operation::Initialize { state_epoch, start_offset } => |data|
        data.with_state_epoch(state_epoch).with_start_offset(start_offset),
        Operation::Initialize { state_epoch: data.state_epoch, start_offset: data.start_offset };
    Answer::Done => |result| result, Answer::Done;
}

state_request! {
    ReadShareGroupStateRequest in read_share_group_state_request::ReadStateData,
        read_share_group_state_response::ReadStateResult;
    Operation::Read { leader_epoch } => |data|
        data.with_leader_epoch(leader_epoch),
        Operation::Read { leader_epoch: data.leader_epoch };
    Answer::State(state) => |result|
        result
            .with_state_epoch(state.state_epoch)
            .with_start_offset(state.start_offset)
            .with_state_batches(batches!(state.batches, read_share_group_state_response::StateBatch)),
        Answer::State(ShareState {
            state_epoch: result.state_epoch,
            start_offset: result.start_offset,
            batches: batches!(result.state_batches, StateBatch),
        });
}

state_request! {
    WriteShareGroupStateRequest in write_share_group_state_request::WriteStateData,
        write_share_group_state_response::WriteStateResult;
    Operation::Write(write) => |data|
        data.with_state_epoch(write.state_epoch)
            .with_leader_epoch(write.leader_epoch)
            .with_start_offset(write.start_offset)
            .with_delivery_complete_count(write.delivery_complete_count)
            .with_state_batches(batches!(write.batches, write_share_group_state_request::StateBatch)),
        Operation::Write(StateWrite {
            state_epoch: data.state_epoch,
            leader_epoch: data.leader_epoch,
            start_offset: data.start_offset,
            delivery_complete_count: data.delivery_complete_count,
            batches: batches!(data.state_batches, StateBatch),
        });
    Answer::Done => |result| result, Answer::Done;
}

state_request! {
    DeleteShareGroupStateRequest in delete_share_group_state_request::DeleteStateData,
        delete_share_group_state_response::DeleteStateResult;
    Operation::Delete => |data| data, Operation::Delete;
    Answer::Done => |result| result, Answer::Done;
}

state_request! {
    ReadShareGroupStateSummaryRequest in read_share_group_state_summary_request::ReadStateSummaryData,
        read_share_group_state_summary_response::ReadStateSummaryResult;
    Operation::Summarize => |data| data, Operation::Summarize;
    Answer::Summary(summary) => |result|
        result
            .with_state_epoch(summary.state_epoch)
            .with_leader_epoch(summary.leader_epoch)
            .with_start_offset(summary.start_offset)
            .with_delivery_complete_count(summary.delivery_complete_count),
        Answer::Summary(StateSummary {
            state_epoch: result.state_epoch,
            leader_epoch: result.leader_epoch,
            start_offset: result.start_offset,
            delivery_complete_count: result.delivery_complete_count,
        });
}
