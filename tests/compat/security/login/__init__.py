"""The cases and clients of test_login.py and test_login_clients.py."""
