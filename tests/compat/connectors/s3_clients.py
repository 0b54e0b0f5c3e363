"""boto3 for the tests of S3, without the machine's profiles."""
import os

from aws_model import add_aws_packages


def boto3_client(endpoint, key_id, secret, token=None, region="us-east-1"):
    """Has the default settings, except that it sends each request once and has the bucket in the path."""
    add_aws_packages()
    import boto3
    import botocore.config
    import botocore.session

    core = botocore.session.Session()
    core.set_config_variable("config_file", os.devnull)
    core.set_config_variable("credentials_file", os.devnull)
    config = botocore.config.Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}, proxies={})
    return boto3.Session(key_id, secret, token, region, core).client("s3", endpoint_url=endpoint, config=config)
