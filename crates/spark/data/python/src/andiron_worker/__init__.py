"""Runs Python functions for Andiron, in the user's own Python. The installed PySpark's worker wraps and calls them; this package does
what Spark's JVM does around it. The server sends the modules to `launch.py`, and a new one must be listed in `pool.rs`.
"""
