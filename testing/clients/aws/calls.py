"""Makes the calls on its standard input with boto3, so that a test starts Python only once.

Each line is a JSON array: API, endpoint, access key, operation, parameters. For each one a line is printed with the
response, or with the member `Error`. The environment has the secret of all keys.
"""

import functools
import json
import os
import sys
from typing import Any

import boto3
import botocore.exceptions


@functools.cache
def client(api: Any, endpoint: str, key: str) -> Any:
    secret = os.environ["AWS_SECRET_ACCESS_KEY"]
    return boto3.client(api, endpoint_url=endpoint, aws_access_key_id=key, aws_secret_access_key=secret)


for line in sys.stdin:
    api, endpoint, key, operation, parameters = json.loads(line)
    try:
        response = getattr(client(api, endpoint, key), operation)(**parameters)
    except botocore.exceptions.ClientError as error:
        response = error.response
    except botocore.exceptions.BotoCoreError as error:
        response = {"Error": {"Code": type(error).__name__, "Message": str(error)}}
    print(json.dumps(response, default=str), flush=True)
