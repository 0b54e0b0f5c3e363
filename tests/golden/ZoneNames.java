import java.text.*;
import java.time.*;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeFormatterBuilder;
import java.util.*;

/**
 * Prints the English names of time zones as Java 17 formats and parses them:
 * java tests/golden/ZoneNames.java > crates/spark/data/values/src/datetime/zone_names.tsv
 */
public class ZoneNames {
    public static void main(String[] arguments) {
        TimeZone.setDefault(TimeZone.getTimeZone("UTC"));
        Map<String, List<String>> zonesByNames = new TreeMap<>();
        Set<String> shortNames = new TreeSet<>(), longNames = new TreeSet<>();
        for (String id : new TreeSet<>(ZoneId.getAvailableZoneIds())) {
            if (!id.startsWith("SystemV/")) {
                List<String> brief = names(id, TimeZone.SHORT, "v"), full = names(id, TimeZone.LONG, "vvvv");
                shortNames.addAll(brief);
                longNames.addAll(full);
                String key = String.join("\t", brief) + "\t" + String.join("\t", full);
                zonesByNames.computeIfAbsent(key, ignored -> new ArrayList<>()).add(id);
            }
        }

        System.out.println("# Written by tests/golden/ZoneNames.java. The names are those of the Unicode CLDR.");
        System.out.println("# zones: short names (standard, daylight, generic), long names, ids");
        System.out.println("# short, long: a name, its zone, and for the legacy parser its offset in seconds and its zone");
        zonesByNames.forEach((names, ids) -> System.out.println("zones\t" + names + "\t" + String.join(" ", ids)));
        shortNames.forEach(name -> printMeaning("short", "z", name));
        longNames.forEach(name -> printMeaning("long", "zzzz", name));
    }

    static List<String> names(String id, int style, String generic) {
        TimeZone zone = TimeZone.getTimeZone(id);
        return List.of(zone.getDisplayName(false, style, Locale.US), zone.getDisplayName(true, style, Locale.US),
            formatter(generic).format(Instant.EPOCH.atZone(ZoneId.of(id))));
    }

    static DateTimeFormatter formatter(String pattern) {
        return new DateTimeFormatterBuilder().parseCaseInsensitive().appendPattern(pattern).toFormatter(Locale.US);
    }

    static void printMeaning(String style, String pattern, String name) {
        if (name.matches("GMT[+-].*")) {
            return;
        }
        String zone = "", offset = "", legacyZone = "";
        try {
            zone = ZoneId.from(formatter(pattern).parse(name)).getId();
        } catch (DateTimeException unknown) {
            // Only the legacy parser knows this name.
        }
        ParsePosition position = new ParsePosition(0);
        SimpleDateFormat legacy = new SimpleDateFormat("yyyy z", Locale.US);
        Date date = legacy.parse("2024 " + name, position);
        if (date != null && position.getIndex() == 5 + name.length()) {
            offset = "" + (Instant.parse("2024-01-01T00:00:00Z").getEpochSecond() - date.getTime() / 1000);
            legacyZone = legacy.getTimeZone().toZoneId().getId();
        }
        System.out.println(String.join("\t", style, name, zone, offset, legacyZone).stripTrailing());
    }
}
