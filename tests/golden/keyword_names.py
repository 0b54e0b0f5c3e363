"""SQL's keywords as names of columns, fields and tables, and as aliases without AS. See random_patterns.py."""

# Words that begin or continue a clause or an expression. Each is tried in each position by itself.
STRUCTURAL = """all and anti any array as asof between both by case cast cluster collate cross cube current_date distinct distribute div else end
    escape except exists false fetch filter first for from full group grouping having ignore in inner intersect interval into is join
    lateral leading left like limit minus natural not null nulls offset on or order outer over partition pivot qualify recursive
    respect right rlike rollup rows select semi set some sort struct table tablesample then top true union unpivot using values when
    where window with within""".split()
# The other keywords of Spark 4.3, and some of other dialects. Each is tried in all positions at once.
OTHERS = """add after aggregate align alter always analyze any_value apply approx archive asc asensitive at atomic authorization auto begin
    bernoulli bigint bin bin_distribute_ratio bin_end bin_start binary binding boolean bucket buckets byte cache call called cascade
    catalog catalogs cdc ceil change changes char character check clear close clustered codegen collation collations collection column
    columns comment commit compact compactions compensation compute concatenate condition connect constraint contains continue convert
    cost create current current_database current_path current_schema current_time current_timestamp current_user cursor data database
    databases date date_add date_diff dateadd datediff day dayofyear days dbproperties dec decimal declare default default_path
    defined definer delay delete delimited desc describe deterministic dfs directories directory distance do double drop elseif
    enforced error escaped evolution exact exchange exclude exclusive execute exit explain export extend extended external extract
    fields fileformat float floor flow following foreign format formatted found function functions generated geography geometry global
    grant handler history hour hours identified identifier identity if ilike immediate import include inclusive increment index
    indexes inpath input inputformat insensitive insert int integer invoker items iterate json json_table key keys lambda language
    last lazy leave level lines list load local localtime localtimestamp location lock locks logical long loop macro map match
    match_condition matched materialized max measure member merge metrics microsecond microseconds millisecond milliseconds minute
    minutes modifies month months msck name namespace namespaces nanosecond nanoseconds nearest next no none norely notnull numeric of
    only open operator option options ordinality out output outputformat overlaps overlay overwrite partitioned partitions path
    percent placing position preceding prewhere primary principals prior procedure procedures properties purge quarter query range
    read reads real recordreader recordwriter recover recursion reduce references refresh regexp rely rename repair repeat repeatable
    replace reset restrict return returning returns revoke role roles rollback row safe_cast sample scd schema schemas second seconds
    security separated sequence serde serdeproperties session_user sets settings short show similar similarity single skewed smallint
    sorted source specific sql sqlexception sqlstate start statistics stored stratify stream streaming string substr substring sync
    system system_path system_time system_version tables target tblproperties temp temporary terminated time timediff timestamp
    timestamp_ltz timestamp_ntz timestampadd timestampdiff tinyint to touch track trailing transaction transactions transform trim
    truncate try_cast type unarchive unbounded uncache uniform unique unknown unlock unnest unset until update use user value var
    varchar variable variant version view views void watermark week weeks while width without x xor year years zone""".split()
# `@` is the word, and `#` a table with a column of that name.
POSITIONS = [
    "SELECT @ FROM #",
    "SELECT n, @, @ AS a, @ + 1 b FROM #",
    "SELECT n @ FROM #",
    "SELECT max(n) @, 2 FROM #",
    "SELECT 1 @",
    "SELECT max(@) a, substring(@, 1, @) b FROM # GROUP BY @ ORDER BY @ DESC",
    "SELECT n FROM # WHERE @ > 1 AND n < @ AND @ IS NOT NULL AND @ IN (7)",
    "SELECT CASE WHEN @ = 7 THEN @ ELSE @ END a, CAST(@ AS STRING) b FROM #",
    "SELECT t.@, struct(n @).@ a, transform(array(1), @ -> @ + 1) b FROM # t",
    "SELECT @.n FROM # @ WHERE n = 1",
    "SELECT n FROM # @",
    "WITH @ AS (SELECT 1 n) SELECT n FROM @",
]
ALL_POSITIONS = ("WITH @ AS (SELECT 7 @, 1 n) SELECT @, @.@ + 1 a, struct(n @).@ b, max(@) @ FROM @ @ "
                 "WHERE @ > 1 AND n < @ GROUP BY @, n ORDER BY n")


def corpus() -> list[str]:
    cases = [(word, position) for word in STRUCTURAL for position in POSITIONS] + [(word, ALL_POSITIONS) for word in OTHERS]
    queries = [position.replace("#", "(SELECT 7 AS `@`, 1 AS n)").replace("@", word) for word, position in cases]
    return ["%modes ansi", "%queries", *queries]
