"""Prints the token that Amazon's own signer makes at a given time. Arguments: the region, and the time as in X-Amz-Date."""

import sys
from datetime import UTC, datetime
from unittest import mock

from aws_msk_iam_sasl_signer import MSKAuthTokenProvider

region, time = sys.argv[1:]
with mock.patch("botocore.auth.get_current_datetime", return_value=datetime.strptime(time, "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC)):
    print(MSKAuthTokenProvider.generate_auth_token(region)[0])
