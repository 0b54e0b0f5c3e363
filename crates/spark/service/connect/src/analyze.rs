//! AnalyzePlan: inspects a plan without running it.

use andiron_engine::{ExplainMode, SparkError};
use andiron_plan::proto::{
    self as proto,
    analyze_plan_request::{Analyze, explain::ExplainMode as Wire},
    analyze_plan_response as response, plan,
};
use andiron_plan::{
    spec::{DataType, Relation, RelationNode},
    types,
};

use crate::{errors::invalid_plan, errors::schema_message, execute::lower, session::ConnectSession};

type AnalyzeResult = response::Result;

/// The extension of the user context by which `andiron run` has the relation of an explain request analyzed and kept. The
/// text is the names of its columns in JSON, which a client reads much faster than a schema.
const KEEP: &str = "andiron/KeepAnalysis";
/// The extension by which an explain request gets the number of the relation's partitions as its text.
const COUNT_PARTITIONS: &str = "andiron/CountPartitions";
/// The extension by which an explain request gets the text of a projection's expressions, which are not resolved.
const EXPRESSION_TEXT: &str = "andiron/ExpressionText";
/// The extensions of any request that list, separated by spaces, the plan ids of the relations that `andiron run` has made and
/// dropped since its last request.
const MADE: &str = "andiron/MadeRelations";
const DROPPED: &str = "andiron/DroppedRelations";

/// Must precede the request, which may change the state that the relations were made in.
pub(super) fn note_relations(session: &ConnectSession, user: Option<&proto::UserContext>) {
    for extension in user.iter().flat_map(|user| &user.extensions) {
        let plan_ids = || Vec::from_iter(String::from_utf8_lossy(&extension.value).split(' ').flat_map(str::parse));
        match extension.type_url.as_str() {
            MADE => session.session.note_made(&plan_ids()),
            DROPPED => session.session.release(&plan_ids()),
            _ => {}
        }
    }
}

/// Whether a request comes from the code that defines a pipeline.
pub(super) fn defines_pipeline(user: Option<&proto::UserContext>) -> bool {
    user.iter()
        .flat_map(|user| &user.extensions)
        .any(|it| it.type_url.ends_with("/spark.connect.PipelineAnalysisContext"))
}

/// Handles one AnalyzePlan request.
pub(super) async fn handle(
    session: &ConnectSession,
    request: Analyze,
    user: Option<proto::UserContext>,
) -> Result<AnalyzeResult, SparkError> {
    let extension = |name: &str| user.iter().flat_map(|user| &user.extensions).find(|it| it.type_url == name);
    Ok(match request {
        Analyze::Schema(m) => {
            let schema = session.session.analyze_schema(&relation(session, m.plan)?).await?;
            AnalyzeResult::Schema(response::Schema { schema: Some(schema_message(&schema)) })
        }
        Analyze::Explain(m) if extension(KEEP).is_some() => {
            let names = session.session.analyze_made(&relation(session, m.plan)?).await?;
            AnalyzeResult::Explain(response::Explain { explain_string: serde_json::json!(names).to_string() })
        }
        Analyze::Explain(m) if extension(COUNT_PARTITIONS).is_some() => {
            let count = session.session.partition_count(&relation(session, m.plan)?).await?;
            AnalyzeResult::Explain(response::Explain { explain_string: count.to_string() })
        }
        Analyze::Explain(m) if extension(EXPRESSION_TEXT).is_some() => {
            AnalyzeResult::Explain(response::Explain { explain_string: expression_text(&relation(session, m.plan)?)? })
        }
        Analyze::Explain(m) => {
            let mode = match Wire::try_from(m.explain_mode) {
                Ok(Wire::Extended) => ExplainMode::Extended,
                Ok(Wire::Codegen) => ExplainMode::Codegen,
                Ok(Wire::Cost) => ExplainMode::Cost,
                Ok(Wire::Formatted) => ExplainMode::Formatted,
                _ => ExplainMode::Simple,
            };
            let explain_string = session.session.explain(&relation(session, m.plan)?, mode).await?;
            AnalyzeResult::Explain(response::Explain { explain_string })
        }
        Analyze::TreeString(m) => {
            let schema = session.session.analyze_schema(&relation(session, m.plan)?).await?;
            let level = m.level.and_then(|level| usize::try_from(level).ok());
            AnalyzeResult::TreeString(response::TreeString { tree_string: types::tree_string(&schema, level) })
        }
        Analyze::IsLocal(m) => {
            let node = relation(session, m.plan)?.node;
            let is_local = matches!(node, RelationNode::LocalRelation(_) | RelationNode::ShowString { .. });
            AnalyzeResult::IsLocal(response::IsLocal { is_local })
        }
        Analyze::IsStreaming(m) => {
            let is_streaming = session.session.is_streaming(&relation(session, m.plan)?).await?;
            AnalyzeResult::IsStreaming(response::IsStreaming { is_streaming })
        }
        Analyze::InputFiles(m) => {
            let files = session.session.input_files(&relation(session, m.plan)?).await?;
            AnalyzeResult::InputFiles(response::InputFiles { files })
        }
        Analyze::SparkVersion(_) => AnalyzeResult::SparkVersion(response::SparkVersion { version: session.version() }),
        Analyze::DdlParse(m) => {
            let parsed = types::from_ddl_in(&m.ddl_string, session.session.conf().dialect())?;
            AnalyzeResult::DdlParse(response::DdlParse {
                parsed: Some(andiron_plan::connect::data_type_to_proto(&parsed)),
            })
        }
        Analyze::JsonToDdl(m) => {
            let ddl_string = match types::from_json(&m.json_string)? {
                DataType::Struct(schema) => types::to_ddl(&schema),
                other => types::sql_string(&other),
            };
            AnalyzeResult::JsonToDdl(response::JsonToDdl { ddl_string })
        }
        Analyze::SameSemantics(m) => {
            let (one, other) = (relation(session, m.target_plan)?, relation(session, m.other_plan)?);
            AnalyzeResult::SameSemantics(response::SameSemantics {
                result: one.semantic_hash() == other.semantic_hash(),
            })
        }
        Analyze::SemanticHash(m) => {
            let hash = relation(session, m.plan)?.semantic_hash();
            // Truncate the hash; any 32 bits of it are equally good.
            AnalyzeResult::SemanticHash(response::SemanticHash { result: hash as u32 as i32 })
        }
        Analyze::Persist(m) => {
            session.session.persist(&lowered(session, m.relation)?, m.storage_level).await?;
            AnalyzeResult::Persist(response::Persist {})
        }
        Analyze::Unpersist(m) => {
            session.session.unpersist(&lowered(session, m.relation)?).await;
            AnalyzeResult::Unpersist(response::Unpersist {})
        }
        Analyze::GetStorageLevel(m) => {
            let relation = lowered(session, m.relation)?;
            let none = proto::StorageLevel { replication: 1, ..Default::default() };
            let storage_level = Some(session.session.storage_level(&relation).await.unwrap_or(none));
            AnalyzeResult::GetStorageLevel(response::GetStorageLevel { storage_level })
        }
    })
}

fn expression_text(relation: &Relation) -> Result<String, SparkError> {
    let RelationNode::Project { expressions, .. } = &relation.node else {
        return Err(invalid_plan("only a projection has a text"));
    };
    Ok(Vec::from_iter(expressions.iter().map(andiron_engine::pretty)).join(", "))
}

fn relation(session: &ConnectSession, plan: Option<proto::Plan>) -> Result<Relation, SparkError> {
    match plan.and_then(|plan| plan.op_type) {
        Some(plan::OpType::Root(root)) => lower(session, &root),
        Some(plan::OpType::CompressedOperation(_)) => Err(SparkError::unsupported("compressed plans")),
        _ => Err(invalid_plan("only a relation can be analyzed")),
    }
}

fn lowered(session: &ConnectSession, relation: Option<proto::Relation>) -> Result<Relation, SparkError> {
    lower(session, &relation.ok_or_else(|| invalid_plan("a relation is missing"))?)
}
