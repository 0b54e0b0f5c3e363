//! The connector `jdbc`: PostgreSQL, MySQL and MariaDB.
