//! Lowers the commands of `pyspark.pipelines`.

use super::{Lower, data_type_from_proto, required, sorted_options};
use crate::PlanError;
use crate::proto::pipeline_command::define_flow::{AutoCdcFlowDetails, ScdType};
use crate::proto::pipeline_command::define_output::{TableDetails, table_details};
use crate::proto::pipeline_command::{CommandType, DefineFlow, DefineOutput, StartRun, define_flow, define_output};
use crate::proto::{self, OutputType};
use crate::spec::{
    AutoCdc, ColumnSelection, CreateFlow, CreateTable, DataType, DataflowGraph, Expectation, FlowMode, NameParts,
    PipelineCommand, PipelineElement, PipelineRun, PipelineTable, Relation, RelationNode, SaveMode,
};
use crate::sql::{clustering_property, name_parts, table_columns};

impl Lower<'_> {
    pub(super) fn pipeline_command(&mut self, message: &proto::PipelineCommand) -> Result<PipelineCommand, PlanError> {
        let define = |id: &str, element| PipelineCommand::Define { graph_id: id.to_owned(), element };
        Ok(match required(message.command_type.as_ref(), "a command of a pipeline")? {
            CommandType::CreateDataflowGraph(create) => PipelineCommand::Create(DataflowGraph {
                catalog: create.default_catalog.clone(),
                database: create.default_database.clone(),
                settings: sorted_options(&create.sql_conf),
                elements: Vec::new(),
            }),
            CommandType::DropDataflowGraph(dropped) => {
                PipelineCommand::Drop { graph_id: dropped.dataflow_graph_id().to_owned() }
            }
            CommandType::DefineOutput(defined) => define(defined.dataflow_graph_id(), output(defined)?),
            CommandType::DefineFlow(defined) => define(defined.dataflow_graph_id(), self.flow(defined)?),
            CommandType::DefineSqlGraphElements(sql) => {
                let file = sql.sql_file_path().to_owned();
                define(sql.dataflow_graph_id(), PipelineElement::Sql { file, text: sql.sql_text().to_owned() })
            }
            CommandType::StartRun(start) => {
                PipelineCommand::Run { graph_id: start.dataflow_graph_id().to_owned(), run: run(start)? }
            }
            CommandType::GetQueryFunctionExecutionSignalStream(_) | CommandType::DefineFlowQueryFunctionResult(_) => {
                return Err(PlanError::unsupported("a flow whose function runs during the analysis of its pipeline"));
            }
            CommandType::ExecuteOutputFlows(_) => return Err(PlanError::unsupported("ExecuteOutputFlows")),
            CommandType::Extension(_) => return Err(extension()),
        })
    }

    fn flow(&mut self, message: &DefineFlow) -> Result<PipelineElement, PlanError> {
        self.flow_settings = sorted_options(&message.sql_conf);
        let (query, mode) = match required(message.details.as_ref(), "the definition of a flow")? {
            define_flow::Details::RelationFlowDetails(details) => {
                let query = self.relation(required(details.relation.as_ref(), "the relation of a flow")?)?;
                (query, if message.once() { FlowMode::Once } else { FlowMode::Plain })
            }
            define_flow::Details::AutoCdcFlowDetails(_) if message.once() => {
                return Err(PlanError::unsupported("AUTO CDC ONCE"));
            }
            define_flow::Details::AutoCdcFlowDetails(details) => self.auto_cdc(details)?,
            define_flow::Details::Extension(_) => return Err(extension()),
        };
        let name = name_parts(message.flow_name())?;
        let target = name_parts(message.target_dataset_name())?;
        Ok(PipelineElement::Flow {
            place: place(message.source_code_location.as_ref()),
            settings: std::mem::take(&mut self.flow_settings),
            flow: Box::new(CreateFlow { name, target, options: Vec::new(), query, mode }),
        })
    }

    fn auto_cdc(&mut self, details: &AutoCdcFlowDetails) -> Result<(Relation, FlowMode), PlanError> {
        let AutoCdcFlowDetails {
            source,
            keys,
            sequence_by,
            apply_as_deletes,
            apply_as_truncates,
            column_list,
            except_column_list,
            stored_as_scd_type,
            track_history_column_list,
            track_history_except_column_list,
            ignore_null_updates_column_list,
            ignore_null_updates_except_column_list,
        } = details;
        if apply_as_truncates.is_some() {
            return Err(PlanError::unsupported("apply_as_truncates in AUTO CDC"));
        }
        if !ignore_null_updates_column_list.is_empty() || !ignore_null_updates_except_column_list.is_empty() {
            return Err(PlanError::unsupported("ignore_null_updates in AUTO CDC"));
        }
        let Ok(scd_type) = ScdType::try_from(*stored_as_scd_type) else {
            return Err(PlanError::unsupported(format!("SCD TYPE {stored_as_scd_type}")));
        };

        let clauses = AutoCdc {
            keys: self.expressions(keys)?,
            sequence: self.expression(required(sequence_by.as_ref(), "the sequence of AUTO CDC")?)?,
            delete_when: apply_as_deletes.as_ref().map(|condition| self.expression(condition)).transpose()?,
            columns: self.column_selection(column_list, except_column_list)?,
            keeps_history: scd_type.as_str_name() == "SCD_TYPE_2",
            tracked: self.column_selection(track_history_column_list, track_history_except_column_list)?,
        };
        let name = name_parts(required(source.as_ref(), "the source of AUTO CDC")?)?;
        let source = RelationNode::ReadTable { name, options: Vec::new(), is_streaming: true };
        Ok((source.into(), FlowMode::AutoCdc(Box::new(clauses))))
    }

    fn column_selection(
        &mut self,
        listed: &[proto::Expression],
        excepted: &[proto::Expression],
    ) -> Result<Option<ColumnSelection>, PlanError> {
        match (listed, excepted) {
            ([], []) => Ok(None),
            (columns, []) | ([], columns) => {
                Ok(Some(ColumnSelection { columns: self.expressions(columns)?, is_except: listed.is_empty() }))
            }
            _ => Err(PlanError::invalid("AUTO CDC has both a list of columns and a list of exceptions")),
        }
    }
}

fn extension() -> PlanError {
    PlanError::unsupported("an extension of pipelines")
}

fn place(location: Option<&proto::SourceCodeLocation>) -> String {
    location.map_or_else(|| "the pipeline".to_owned(), |it| format!("{}:{}", it.file_name(), it.line_number()))
}

fn output(message: &DefineOutput) -> Result<PipelineElement, PlanError> {
    let place = place(message.source_code_location.as_ref());
    let name = name_parts(message.output_name())?;
    let (mut create, expectations) = match (message.output_type(), &message.details) {
        (OutputType::TemporaryView, None) => return Ok(PipelineElement::View { place, name }),
        (OutputType::Sink, Some(define_output::Details::SinkDetails(sink))) => {
            let format = sink.format().to_owned();
            return Ok(PipelineElement::Sink { place, name, format, options: sorted_options(&sink.options) });
        }
        (OutputType::Table | OutputType::MaterializedView, None) => table(name, &TableDetails::default())?,
        (OutputType::Table | OutputType::MaterializedView, Some(define_output::Details::TableDetails(details))) => {
            table(name, details)?
        }
        _ => return Err(PlanError::invalid("the details of a pipeline's output do not fit its type")),
    };
    create.comment.clone_from(&message.comment);
    let is_materialized = message.output_type() == OutputType::MaterializedView;
    let table = PipelineTable { create, is_materialized, expectations, mode: FlowMode::Plain };
    Ok(PipelineElement::Table { place, table: Box::new(table) })
}

fn table(name: NameParts, details: &TableDetails) -> Result<(CreateTable, Vec<Expectation>), PlanError> {
    let TableDetails { table_properties, partition_cols, format, schema, clustering_columns } = details;
    let declared = match schema {
        None => None,
        Some(table_details::Schema::SchemaString(text)) => Some(table_columns(text)?),
        Some(table_details::Schema::SchemaDataType(message)) => match data_type_from_proto(message)? {
            DataType::Struct(columns) => Some((columns, Vec::new())),
            _ => return Err(PlanError::invalid("the schema of a table is no struct")),
        },
    };
    let mut properties = sorted_options(table_properties);
    properties.extend(clustering_property(clustering_columns)?);
    let (schema, expectations) = declared.unzip();
    let create = CreateTable {
        schema,
        properties,
        provider: format.clone(),
        partitioning: partition_cols.clone(),
        ..CreateTable::new(name, SaveMode::ErrorIfExists)
    };
    Ok((create, expectations.unwrap_or_default()))
}

fn run(message: &StartRun) -> Result<PipelineRun, PlanError> {
    let names = |texts: &[String]| texts.iter().map(|text| name_parts(text)).collect::<Result<Vec<_>, _>>();
    Ok(PipelineRun {
        refresh: names(&message.refresh_selection)?,
        full_refresh: names(&message.full_refresh_selection)?,
        full_refresh_all: message.full_refresh_all(),
        is_dry: message.dry(),
        storage: message.storage().to_owned(),
    })
}
