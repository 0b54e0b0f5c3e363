import io.delta.sql.parser.DeltaSqlParser;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.apache.spark.SparkThrowable;
import org.apache.spark.sql.AnalysisException;
import org.apache.spark.sql.catalyst.parser.ParserInterface;
import org.apache.spark.sql.execution.SparkSqlParser;
import org.apache.spark.sql.internal.SQLConf;

/**
 * Gives statements to the parsers of Delta and Apache Spark, without a session. The input separates them by NUL.
 * Prints a line for each: "ok", "crash", or the error class and, if the error has them, "LINE:POSITION".
 */
public class Parses {
    public static void main(String[] arguments) throws IOException {
        // Otherwise the parser also analyses VALUES.
        SQLConf.get().setConfString("spark.sql.parser.eagerEvalOfUnresolvedInlineTable", "false");
        ParserInterface parser = new DeltaSqlParser(new SparkSqlParser());
        for (String text : new String(System.in.readAllBytes(), StandardCharsets.UTF_8).split("\0", -1)) {
            System.out.println(answer(parser, text));
        }
    }

    @SuppressWarnings("deprecation") // Spark 3.5 has no getCondition.
    static String answer(ParserInterface parser, String text) {
        try {
            parser.parsePlan(text);
            return "ok";
        } catch (NullPointerException error) {
            return "crash";
        } catch (Throwable error) {
            String name = error instanceof SparkThrowable known ? known.getErrorClass() : null;
            if (name == null || name.startsWith("_LEGACY") || name.startsWith("INTERNAL_ERROR")) {
                name = "UNCLASSIFIED";
            }
            if (error instanceof AnalysisException placed && placed.line().isDefined() && placed.startPosition().isDefined()) {
                return name + " " + placed.line().get() + ":" + placed.startPosition().get();
            }
            return name;
        }
    }
}
