import java.sql.*;
import java.util.*;
import org.apache.spark.SparkThrowable;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Encoders;
import org.apache.spark.sql.connect.SparkSession;

/** Spark's clients for the JVM. Arguments: a URL, and then `metadata`, `pairs`, or `jdbc` or `scala` with statements that fail. */
public class SparkClient {
    public static void main(String[] args) throws Exception {
        List<String> statements = Arrays.asList(args).subList(2, args.length);
        if (args[1].equals("scala")) {
            SparkSession spark = SparkSession.builder().remote(args[0]).create();
            for (String sql : statements) printError(() -> spark.sql(sql).collectAsList());
            spark.close();
        } else if (args[1].equals("pairs")) {
            printPairs(SparkSession.builder().remote(args[0]).create());
        } else {
            try (Connection connection = DriverManager.getConnection("jdbc:" + args[0])) {
                if (args[1].equals("metadata")) printMetadata(connection);
                for (String sql : statements) printError(() -> connection.createStatement().executeQuery(sql).next());
            }
        }
        System.exit(0);
    }

    /** One line: the exception, its condition, its SQLSTATE and its message. */
    static void printError(java.util.concurrent.Callable<?> action) {
        try {
            System.out.println("no error: " + action.call());
        } catch (Exception thrown) {
            SparkThrowable error = (SparkThrowable) (thrown instanceof SparkThrowable ? thrown : thrown.getCause());
            String message = thrown.getMessage().replace('\n', ' ');
            System.out.println(String.join("\t", error.getClass().getSimpleName(), error.getCondition(), error.getSqlState(), message));
        }
    }

    static void printPairs(SparkSession spark) {
        Dataset<Long> ids = spark.range(1, 3);
        var names = spark.sql("VALUES (2L, 'b'), (3L, 'c') AS t(id, name)").as(Encoders.tuple(Encoders.LONG(), Encoders.STRING()));
        for (String kind : List.of("inner", "full")) {
            System.out.println(ids.joinWith(names, ids.col("id").equalTo(names.col("id")), kind).orderBy("_1").collectAsList());
        }
    }

    static void printMetadata(Connection connection) throws SQLException {
        DatabaseMetaData metadata = connection.getMetaData();
        System.out.println("current: " + connection.getCatalog() + "." + connection.getSchema());
        print("catalogs", metadata.getCatalogs());
        print("schemas", metadata.getSchemas());
        print("schemas like s%", metadata.getSchemas("spark_catalog", "s%"));
        print("tables", metadata.getTables(null, null, null, null));
        print("views", metadata.getTables("spark_catalog", "shop", "%", new String[] {"VIEW"}));
        print("tables like or_ers", metadata.getTables(null, "sh%", "or_ers", null));
        print("columns", metadata.getColumns(null, null, null, null));
        print("columns like %d", metadata.getColumns("spark_catalog", "shop", "orders", "%d"));
        System.out.println("keywords: " + metadata.getSQLKeywords());
    }

    static void print(String title, ResultSet rows) throws SQLException {
        System.out.println(title + ":");
        while (rows.next()) {
            StringJoiner line = new StringJoiner("|", "  ", "");
            for (int column = 1; column <= rows.getMetaData().getColumnCount(); column++) line.add(Objects.toString(rows.getObject(column), ""));
            System.out.println(line);
        }
    }
}
