import org.apache.hadoop.fs.LocalFileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.RawLocalFileSystem;
import org.apache.hadoop.fs.permission.FsPermission;

/** Local files that keep their default mode. Without its native library, Hadoop starts `chmod` for each file that it creates. */
public class ModelessFileSystem extends RawLocalFileSystem {
    @Override
    public void setPermission(Path path, FsPermission permission) {}

    /** Iceberg asks for it. */
    @Override
    public String getScheme() {
        return "file";
    }

    /** For RDDs of files, which need this subclass. */
    public static class WithChecksums extends LocalFileSystem {
        public WithChecksums() {
            super(new ModelessFileSystem());
        }
    }
}
