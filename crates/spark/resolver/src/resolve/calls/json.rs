//! Functions of formats: `from_json`, `to_json`, `from_csv` and their kin, whose schema and options are constants of the call.

use andiron_codecs::csv::options::CsvReadOptions;
use andiron_codecs::csv::{CsvWriteOptions, texts};
use andiron_codecs::json::{InferRules, JsonReadOptions, JsonReader, JsonWriteOptions, JsonWriter, type_of};
use andiron_functions::scalar::csv::CsvKernel;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::Nulls;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec;
use andiron_plan::types::sql_string;
use andiron_values::{Options, SparkError, types};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::super::coerce::sql_name;
use super::super::names::pretty;
use super::super::operands::mismatch;
use super::super::scope::{Scope, Typed, is_bytes};

impl Scope<'_> {
    /// The functions of this file, which look at their arguments before these become values.
    pub(super) fn format_call(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        whole: &spec::Expr,
    ) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (name, arguments) {
            ("from_json", [value, schema, options @ ..]) => self.json_to_value(value, schema, options)?,
            ("to_json", [value, options @ ..]) => self.to_json(value, options, whole)?,
            ("schema_of_json" | "schema_of_csv", [spec::Expr::Literal(spec::Literal::Null(_)), ..]) => {
                return Err(mismatch("UNEXPECTED_NULL", &pretty(whole), "The input must not be null"));
            }
            ("schema_of_json", [value, options @ ..]) => {
                let read = JsonReadOptions::parse(&self.option_map(options)?, self.session.conf().time_settings()?)?;
                let rules = InferRules::parse(&self.option_map(options)?, read)?;
                match type_of(&self.constant_text(value)?, &rules) {
                    Some(found) => Typed::text(&sql_string(&found)),
                    None => {
                        return Err(SparkError::plain(
                            andiron_values::Exception::Runtime,
                            "The JSON text is malformed.",
                        ));
                    }
                }
            }
            ("from_csv", [value, schema, options @ ..]) => {
                let text = self.constant_text(schema)?;
                let spec::DataType::Struct(fields) = andiron_plan::types::schema_from_text(&text)? else {
                    return Err(SparkError::analysis(
                        "INVALID_SCHEMA.NON_STRUCT_TYPE",
                        "42K07",
                        format!(
                            "The input schema \"{text}\" is not a valid schema string. The input expression should be evaluated to struct type."
                        ),
                    ));
                };
                let returns = types::to_arrow(&texts::nullable(&fields))?;
                let kernel = ScalarKernel::Csv(CsvKernel::read(fields, self.csv_options(options)?));
                let value = self.to_text(self.expr(value)?)?;
                let expr = SparkFunction::call("from_csv", kernel, returns.clone(), vec![value.expr]);
                Typed { expr, data_type: returns }
            }
            ("to_csv", [value, options @ ..]) => {
                let value = self.expr(value)?;
                if !matches!(value.data_type, DataType::Struct(_)) {
                    let shown = sql_name(&value.data_type);
                    return Err(SparkError::unexpected_input_type(
                        &pretty(whole),
                        "first",
                        "\"STRUCT\"",
                        &pretty(whole),
                        &shown,
                    ));
                }
                let value = if self.settings().spark_4 { self.with_printed_fields(value) } else { value };
                let kernel = ScalarKernel::Csv(CsvKernel::write(CsvWriteOptions::parse(
                    &self.option_map(options)?,
                    self.session.conf().time_settings()?,
                )?));
                let expr = SparkFunction::call("to_csv", kernel, DataType::Utf8View, vec![value.expr]);
                Typed { expr, data_type: DataType::Utf8View }
            }
            ("schema_of_csv", [value, options @ ..]) => {
                let schema = texts::schema_of(&self.constant_text(value)?, &self.csv_options(options)?);
                Typed::text(&sql_string(&spec::DataType::Struct(schema)))
            }
            _ => return Ok(None),
        }))
    }

    /// Spark 4 writes nested and binary fields to CSV as `show` prints them.
    fn with_printed_fields(&self, value: Typed) -> Typed {
        let DataType::Struct(fields) = &value.data_type else { return value };
        let printed = |own: &DataType| if own.is_nested() || is_bytes(own) { DataType::Utf8View } else { own.clone() };
        let fields =
            fields.iter().map(|field| arrow::datatypes::Field::new(field.name(), printed(field.data_type()), true));
        self.run("csv_fields", KernelId::CsvFields, Nulls::Always, DataType::Struct(fields.collect()), vec![value.expr])
    }

    fn csv_options(&self, options: &[spec::Expr]) -> Result<CsvReadOptions, SparkError> {
        CsvReadOptions::parse(&self.option_map(options)?, "_corrupt_record", self.session.conf().time_settings()?)
    }

    /// Text that must be constant, as schemas are.
    pub(super) fn constant_text(&self, expr: &spec::Expr) -> Result<String, SparkError> {
        let value = self.folded(&self.expr(expr)?)?;
        value.as_ref().and_then(Typed::as_text).map(str::to_owned).ok_or_else(|| {
            SparkError::analysis(
                "DATATYPE_MISMATCH.NON_FOLDABLE_INPUT",
                "42K09",
                format!("Cannot resolve the expression due to data type mismatch: the input \"{}\" should be a foldable \"STRING\" expression.", pretty(expr)),
            )
        })
    }

    pub(super) fn option_map(&self, options: &[spec::Expr]) -> Result<Options, SparkError> {
        let mut pairs = Vec::new();
        for option in options {
            match option {
                spec::Expr::Function(f) if matches!(f.name.to_lowercase().as_str(), "map" | "create_map") => {
                    for pair in f.arguments.chunks(2) {
                        let texts = pair.iter().map(|e| self.expr(e)).collect::<Result<Vec<_>, _>>()?;
                        match (texts.first().and_then(Typed::as_text), texts.get(1).and_then(Typed::as_text)) {
                            (Some(key), Some(value)) => pairs.push((key.to_owned(), value.to_owned())),
                            _ => return Err(options_must_be_text()),
                        }
                    }
                }
                spec::Expr::Literal(spec::Literal::Map { entries, .. }) => {
                    for (key, value) in entries {
                        match (key, value) {
                            (spec::Literal::String(k), spec::Literal::String(v)) => pairs.push((k.clone(), v.clone())),
                            _ => return Err(options_must_be_text()),
                        }
                    }
                }
                _ => return Err(options_must_be_text()),
            }
        }
        Ok(Options::new(pairs))
    }

    fn json_to_value(
        &self,
        value: &spec::Expr,
        schema: &spec::Expr,
        options: &[spec::Expr],
    ) -> Result<Typed, SparkError> {
        let value = self.expr(value)?;
        let schema = self.folded(&self.expr(schema)?)?;
        let Some(text) = schema.as_ref().and_then(Typed::as_text) else {
            return Err(SparkError::analysis(
                "INVALID_SCHEMA.NON_STRING_LITERAL",
                "42K07",
                "The input schema is not a valid schema string. The input expression must be string literal and not null.",
            ));
        };
        let schema = andiron_plan::types::schema_from_text(text)?;
        let mut read = JsonReadOptions::parse(&self.option_map(options)?, self.session.conf().time_settings()?)?;
        if let Some(name) = self.session.conf().get("spark.sql.columnNameOfCorruptRecord")
            && self.option_map(options)?.get("columnNameOfCorruptRecord").is_none()
        {
            read.corrupt_record_column = name;
        }
        let reader = JsonReader::new(&schema, read)?;
        // The reader takes bytes: text made of them only to be read here need not be made.
        let value = match value.expr {
            Expr::ScalarFunction(ref cast)
                if matches!(SparkFunction::kernel_of(cast), Some(ScalarKernel::Cast(..)))
                    && cast
                        .args
                        .first()
                        .is_some_and(|arg| self.typed(arg.clone()).is_ok_and(|t| is_bytes(&t.data_type))) =>
            {
                match cast.args.first() {
                    Some(arg) => self.typed(arg.clone())?,
                    None => value,
                }
            }
            // Spark refuses BINARY; programs written for Andiron may rely on it.
            _ if value.is_text() || is_bytes(&value.data_type) || value.data_type == DataType::Null => value,
            _ => {
                let shown = sql_name(&value.data_type);
                return Err(SparkError::unexpected_input_type("from_json", "first", "\"STRING\"", "value", &shown));
            }
        };
        let returns = reader.arrow_type()?;
        let expr = SparkFunction::call(
            "from_json",
            ScalarKernel::FromJson(reader, returns.clone()),
            returns.clone(),
            vec![value.expr],
        );
        Ok(Typed { expr, data_type: returns })
    }

    fn to_json(&self, value: &spec::Expr, options: &[spec::Expr], whole: &spec::Expr) -> Result<Typed, SparkError> {
        let value = self.expr(value)?;
        if value.data_type.is_null() {
            return self.to_text(value);
        }
        if !value.data_type.is_nested() {
            let reason = format!("Input schema \"{}\" must be a struct, an array or a map", sql_name(&value.data_type));
            return Err(mismatch("INVALID_JSON_SCHEMA", &pretty(whole), reason));
        }
        let options = self.option_map(options)?;
        let mut written = JsonWriteOptions::parse(&options, self.session.conf().time_settings()?)?;
        if options.get("ignoreNullFields").is_none() {
            written.ignore_null_fields = self.session.conf().bool("spark.sql.jsonGenerator.ignoreNullFields", true);
        }
        let writer = JsonWriter::new(written);
        let expr = SparkFunction::call("to_json", ScalarKernel::ToJson(writer), DataType::Utf8View, vec![value.expr]);
        Ok(Typed { expr, data_type: DataType::Utf8View })
    }
}

fn options_must_be_text() -> SparkError {
    SparkError::analysis(
        "INVALID_OPTIONS.NON_MAP_FUNCTION",
        "42K06",
        "Invalid options: Must use the `map()` function for options, with constant texts as keys and values.",
    )
}
