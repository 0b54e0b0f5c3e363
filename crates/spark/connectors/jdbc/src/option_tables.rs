//! Spark's options, and the connection properties of the original drivers.

use andiron_values::option_table;

option_table! {
    pub(crate) mod jdbc {
        "url" as URL: Text;
        "dbtable" as DBTABLE: Text;
        "query" as QUERY: Text;
        "prepareQuery" as PREPARE_QUERY: Text("");
        "hint" as HINT: Text("");
        "customSchema" as CUSTOM_SCHEMA: Text;
        "sessionInitStatement" as SESSION_INIT_STATEMENT: Text;
        "partitionColumn" as PARTITION_COLUMN: Text;
        "lowerBound" as LOWER_BOUND: Text;
        "upperBound" as UPPER_BOUND: Text;
        "numPartitions" as NUM_PARTITIONS: Integer;
        "queryTimeout" as QUERY_TIMEOUT: Integer;
        "preferTimestampNTZ" as PREFER_TIMESTAMP_NTZ: Flag;
        "batchsize" as BATCH_SIZE: Integer(1000);
        "isolationLevel" as ISOLATION_LEVEL: Text("READ_UNCOMMITTED");
        "createTableOptions" as CREATE_TABLE_OPTIONS: Text("");
        "createTableColumnTypes" as CREATE_TABLE_COLUMN_TYPES: Text;
        "tableComment" as TABLE_COMMENT: Text;
        "keytab": Refused;
        "principal": Refused;
        "connectionProvider": Only("basic");
        "pushDownPredicate" as PUSH_DOWN_PREDICATE: Flag(true);
        "pushDownLimit" as PUSH_DOWN_LIMIT: Flag(true);
        "truncate" as TRUNCATE: Flag(false);
        "cascadeTruncate" as CASCADE_TRUNCATE: Flag(false);
    }

    /// The properties that all drivers have. PostgreSQL counts the times in seconds, and MySQL in milliseconds.
    pub(crate) mod connection {
        "user" as USER: Text;
        "password" as PASSWORD: Text;
        "connectTimeout" as CONNECT_TIMEOUT: Integer;
        "socketTimeout" as SOCKET_TIMEOUT: Integer;
    }

    /// The refused properties name Java classes, or ask for security that is not implemented.
    pub(crate) mod pgjdbc {
        "ApplicationName" as APPLICATION_NAME: Text("Andiron");
        "targetServerType" as TARGET_SERVER_TYPE: Text("any");
        "channelBinding" as CHANNEL_BINDING: Text("prefer");
        "options" as OPTIONS: Text;
        "loginTimeout" as LOGIN_TIMEOUT: Integer;
        "currentSchema" as CURRENT_SCHEMA: Text;
        "stringtype" as STRING_TYPE: Text("varchar");
        "ssl" as SSL: Flag(false);
        "sslmode" as SSL_MODE: Text;
        "sslfactory" as SSL_FACTORY: Text("org.postgresql.ssl.LibPQFactory");
        "sslrootcert" as SSL_ROOT_CERT: Text;
        "sslcert" as SSL_CERT: Text;
        "sslkey" as SSL_KEY: Text;
        "authenticationPluginClassName": Refused;
        "gssEncMode": Only("disable");
        "kerberosServerName": Refused;
        "service": Refused;
        "socketFactory": Refused;
        "sslhostnameverifier": Refused;
        "sslpassword": Refused;
        "sslpasswordcallback": Refused;
        "readOnly" as READ_ONLY: Flag(false);
    }

    /// The refused properties name Java classes, change results, or ask for security that is not implemented.
    pub(crate) mod connector_j {
        "connectionTimeZone" as CONNECTION_TIME_ZONE: Text;
        "serverTimezone" as SERVER_TIMEZONE: Text;
        "sessionVariables" as SESSION_VARIABLES: Text;
        "createDatabaseIfNotExist" as CREATE_DATABASE_IF_NOT_EXIST: Flag(false);
        "zeroDateTimeBehavior" as ZERO_DATE_TIME_BEHAVIOR: Text("EXCEPTION");
        "rewriteBatchedStatements" as REWRITE_BATCHED_STATEMENTS: Text("false");
        "tinyInt1isBit" as TINY_INT_IS_BIT: Flag(true);
        "sslMode" as SSL_MODE: Text;
        "useSSL" as USE_SSL: Flag;
        "requireSSL" as REQUIRE_SSL: Flag(false);
        "verifyServerCertificate" as VERIFY_SERVER_CERTIFICATE: Flag(false);
        "trustServerCertificate" as TRUST_SERVER_CERTIFICATE: Flag(false);
        "trustCertificateKeyStoreUrl" as TRUST_STORE_URL: Text;
        "trustCertificateKeyStoreType" as TRUST_STORE_TYPE: Text;
        "trustCertificateKeyStorePassword" as TRUST_STORE_PASSWORD: Text;
        "serverSslCert" as SERVER_SSL_CERT: Text;
        "forceConnectionTimeZoneToSession" as FORCE_TIME_ZONE: Only("false");
        "preserveInstants" as PRESERVE_INSTANTS: Only("true");
        "sendFractionalSeconds" as SEND_FRACTIONAL_SECONDS: Only("true");
        "authenticationPlugins": Refused;
        "clientCertificateKeyStoreUrl": Refused;
        "keyStore": Refused;
        "serverRSAPublicKeyFile": Refused;
        "socketFactory": Refused;
        "socksProxyHost": Refused;
        "trustStore": Refused;
        "jdbcCompliantTruncation" as JDBC_COMPLIANT_TRUNCATION: Flag(true);
        "yearIsDateType" as YEAR_IS_DATE_TYPE: Flag(true);
    }
}
