//! The HTTP port of a node: `/metrics`, `/livez` and `/readyz`.
