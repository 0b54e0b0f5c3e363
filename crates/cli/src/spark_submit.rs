//! The options of `spark-submit`, so that its command lines work with `andiron run` and `andiron submit`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use andiron_tools::parse_properties;
use andiron_tools::print::print_error;
use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};

#[derive(Debug, Args)]
pub(crate) struct SparkOptions {
    /// Setting of Spark, as `SparkSession.builder.config` sets it
    #[arg(short, long, value_name = "KEY=VALUE")]
    conf: Vec<String>,
    /// File with settings of Spark, a name and a value on each line
    #[arg(long, value_name = "FILE")]
    properties_file: Option<PathBuf>,
    /// Further file with settings, which prevails over that of --properties-file
    #[arg(long, value_name = "FILE")]
    extra_properties_file: Vec<PathBuf>,
    /// Have `andiron run` read spark-defaults.conf although --properties-file is given
    #[arg(long)]
    load_spark_defaults: bool,
    /// Options of Java, of which a script takes the properties such as -Duser.timezone and -Dspark.*
    #[arg(long, value_name = "OPTIONS", allow_hyphen_values = true)]
    driver_java_options: Option<String>,
    /// Python files, zips or eggs that the script imports
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    pub(crate) py_files: Vec<PathBuf>,
    /// Files that the script finds by SparkFiles.get
    #[arg(long, value_name = "FILES")]
    files: Option<String>,
    /// Archives that a job unpacks, each as FILE or FILE#FOLDER; `andiron run` only warns of them
    #[arg(long, value_name = "ARCHIVES")]
    archives: Option<String>,

    /// Master URL that the script is told; Spark runs in one process
    #[arg(long, value_name = "URL", help_heading = PASSED_OVER)]
    master: Option<String>,
    /// Where the driver runs; always here
    #[arg(long, value_name = "MODE", help_heading = PASSED_OVER)]
    deploy_mode: Option<DeployMode>,
    /// Maven packages; Kafka, Delta and the other formats are built in
    #[arg(long, value_name = "PACKAGES", help_heading = PASSED_OVER)]
    packages: Option<String>,
    /// Maven packages to leave out
    #[arg(long, value_name = "PACKAGES", help_heading = PASSED_OVER)]
    exclude_packages: Option<String>,
    /// Maven repositories
    #[arg(long, value_name = "URLS", help_heading = PASSED_OVER)]
    repositories: Option<String>,
    /// Jars; there is no JVM
    #[arg(long, value_name = "JARS", help_heading = PASSED_OVER)]
    jars: Option<String>,
    /// Memory of the driver's JVM
    #[arg(long, value_name = "MEMORY", help_heading = PASSED_OVER)]
    driver_memory: Option<String>,
    /// Cores of the driver
    #[arg(long, value_name = "NUMBER", help_heading = PASSED_OVER)]
    driver_cores: Option<String>,
    /// Library path of the driver's JVM
    #[arg(long, value_name = "PATH", help_heading = PASSED_OVER)]
    driver_library_path: Option<String>,
    /// Class path of the driver's JVM
    #[arg(long, value_name = "PATH", help_heading = PASSED_OVER)]
    driver_class_path: Option<String>,
    /// Memory of an executor's JVM
    #[arg(long, value_name = "MEMORY", help_heading = PASSED_OVER)]
    executor_memory: Option<String>,
    /// Cores of an executor
    #[arg(long, value_name = "NUMBER", help_heading = PASSED_OVER)]
    executor_cores: Option<String>,
    /// Cores of all executors
    #[arg(long, value_name = "NUMBER", help_heading = PASSED_OVER)]
    total_executor_cores: Option<String>,
    /// Number of executors
    #[arg(long, value_name = "NUMBER", help_heading = PASSED_OVER)]
    num_executors: Option<String>,
    /// Queue of YARN
    #[arg(long, value_name = "NAME", help_heading = PASSED_OVER)]
    queue: Option<String>,
}

const PASSED_OVER: &str = "Options of spark-submit that change nothing here";

const JAVA_OPTIONS: &str = "spark.driver.extraJavaOptions";

#[derive(Debug, Clone, Copy, ValueEnum)]
enum DeployMode {
    Client,
    Cluster,
}

impl SparkOptions {
    /// The entries of the script's path: an archive or a folder itself, and for a module the folder `modules`, which gets a copy.
    /// The script fetches the files of the setting that are not local.
    pub(crate) fn python_path(
        &self,
        settings: &BTreeMap<String, String>,
        modules: &Path,
    ) -> anyhow::Result<Vec<PathBuf>> {
        let entry = |file: &Path| {
            let file = std::path::absolute(file)?;
            if !file.exists() {
                bail!("--py-files: {} does not exist", file.display());
            }
            let is_module = file.extension().is_some_and(|extension| extension == "py");
            let Some(name) = file.file_name().filter(|_| is_module) else { return Ok(file) };
            std::fs::create_dir_all(modules)?;
            let copied = std::fs::read(&file).and_then(|content| std::fs::write(modules.join(name), content));
            copied.with_context(|| format!("--py-files: cannot copy {}", file.display()))?;
            Ok(modules.to_owned())
        };
        let listed = settings.get("spark.submit.pyFiles").filter(|_| self.py_files.is_empty());
        let listed = listed.into_iter().flat_map(|list| list.split(',')).map(Path::new).filter(|file| file.is_file());
        let given = self.py_files.iter().map(PathBuf::as_path).filter(|file| !file.as_os_str().is_empty());
        given.chain(listed).map(entry).collect()
    }

    /// The lists of archives, each with the option or setting that gives it. The option replaces both settings.
    pub(crate) fn archives(&self, settings: &BTreeMap<String, String>) -> Vec<(&'static str, String)> {
        let keys = ["spark.archives", "spark.yarn.dist.archives"].map(|key| (key, settings.get(key)));
        let given = if self.archives.is_some() { &[("--archives", self.archives.as_ref())][..] } else { &keys };
        given.iter().filter_map(|(name, list)| Some((*name, list.filter(|list| !list.is_empty())?.clone()))).collect()
    }

    /// This is no error, because the script runs if its Python has the archive's packages.
    pub(crate) fn warn_of_archives(&self, settings: &BTreeMap<String, String>) {
        for (name, archives) in self.archives(settings) {
            print_error(format_args!(
                "warning: {name} is not supported outside the job of a script, so {archives} is not unpacked; install packages \
                 in the Python that runs the script, and give other files with --py-files or --files"
            ));
        }
    }

    /// Whether a file takes the place of spark-defaults.conf.
    pub(crate) fn skips_defaults(&self) -> bool {
        self.properties_file.is_some() && !self.load_spark_defaults
    }

    /// A job does not store the `--driver-java-options` that change nothing, since they may spell out a password.
    #[cfg(feature = "spark")]
    pub(crate) fn leave_out_unread_java_options(&self, settings: &mut BTreeMap<String, String>) {
        let Some(options) = &self.driver_java_options else { return };
        if ["-Duser.", "-Dspark.", "-Daws.region"].iter().any(|it| options.contains(it)) {
            return;
        }
        let is_of_access =
            |word: &&str| ["-Daws.", "-Dhive.", "-Djavax.jdo.option.ConnectionURL"].iter().any(|it| word.contains(it));
        let kept = Vec::from_iter(andiron_aws::java_options(options).filter(is_of_access));
        if kept.is_empty() {
            settings.remove(JAVA_OPTIONS);
        } else {
            settings.insert(JAVA_OPTIONS.to_owned(), kept.join(" "));
        }
    }

    /// The settings of Spark; an option of its own goes before `--conf`, and that before the files.
    pub(crate) fn settings(&self, name: Option<&str>) -> anyhow::Result<BTreeMap<String, String>> {
        let mut settings = BTreeMap::new();
        let extra = self.extra_properties_file.iter().map(|file| ("--extra-properties-file", file));
        for (option, file) in self.properties_file.iter().map(|file| ("--properties-file", file)).chain(extra) {
            settings.extend(read_properties(option, file)?);
        }
        settings.extend(parse_pairs("--conf", &self.conf)?);
        // EMR's JSON and the parameters of Glue's jobs are pasted as they are.
        let is_pasted =
            |(key, value): (&String, &String)| key.starts_with(['-', '"', '[', '{']) || value.contains(" --conf ");
        if settings.iter().any(is_pasted) {
            andiron_tools::print::print_error(
                "warning: settings in JSON, or after a `--conf` within a file or a value, are ignored; give each as KEY=VALUE",
            );
        }
        let own = [
            ("spark.app.name", &name.map(str::to_owned)),
            ("spark.master", &self.master),
            ("spark.files", &self.files),
            ("spark.jars.packages", &self.packages),
            ("spark.jars", &self.jars),
            ("spark.jars.excludes", &self.exclude_packages),
            ("spark.driver.memory", &self.driver_memory),
            ("spark.driver.cores", &self.driver_cores),
            ("spark.driver.extraClassPath", &self.driver_class_path),
            ("spark.driver.extraLibraryPath", &self.driver_library_path),
            (JAVA_OPTIONS, &self.driver_java_options),
            ("spark.executor.memory", &self.executor_memory),
            ("spark.executor.cores", &self.executor_cores),
        ];
        settings.extend(own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?))));
        Ok(settings)
    }
}

/// The settings in the file that an option names.
pub(crate) fn read_properties(option: &str, file: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let bytes = std::fs::read(file).with_context(|| format!("{option} {}", file.display()))?;
    let given = parse_properties(&bytes);
    let given = given.map_err(|why| anyhow::anyhow!("{option} {}: {}", file.display(), why.text()))?;
    Ok(given.into_iter().map(|(key, value)| (key, value.trim().to_owned())).collect())
}

/// The values of an option that takes KEY=VALUE. Of two for one key, the later applies.
pub(crate) fn parse_pairs(option: &str, pairs: &[String]) -> anyhow::Result<BTreeMap<String, String>> {
    let mut parsed = BTreeMap::new();
    for pair in pairs {
        let Some((key, value)) = pair.split_once('=') else {
            // What follows a mistyped separator may be a secret.
            let key = pair.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)).next().unwrap_or_default();
            bail!("{option} {key}: expected KEY=VALUE");
        };
        parsed.insert(key.to_owned(), value.to_owned());
    }
    Ok(parsed)
}
