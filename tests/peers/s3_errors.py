"""The error documents of Amazon S3. The rule that raises an error names the source of its message and its elements."""
import base64
import html
import re
import secrets
from collections.abc import Mapping

from s3_http import NO_HEADERS, Response

XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n'

# The status and the usual message of each code. The statuses are in botocore's model of S3, under `Error.Code`.
ERRORS = {
    "AccessDenied": (403, "Access Denied"),
    "AuthorizationHeaderMalformed": (400, "The authorization header is malformed"),
    "BadDigest": (400, "The Content-MD5 you specified did not match what we received."),
    "EntityTooSmall": (400, "Your proposed upload is smaller than the minimum allowed size"),
    "IncompleteBody": (400, "You did not provide the number of bytes specified by the Content-Length HTTP header"),
    "InternalError": (500, "We encountered an internal error. Please try again."),
    "InvalidAccessKeyId": (403, "The AWS Access Key Id you provided does not exist in our records."),
    "InvalidArgument": (400, "Invalid Argument"),
    "InvalidDigest": (400, "The Content-MD5 you specified was invalid."),
    "InvalidPart": (400, "One or more of the specified parts could not be found."),
    "InvalidPartOrder": (400, "The list of parts was not in ascending order. Parts must be ordered by part number."),
    "InvalidRange": (416, "The requested range is not satisfiable"),
    "InvalidRequest": (400, "Invalid Request"),
    "InvalidToken": (400, "The provided token is malformed or otherwise invalid."),
    "KeyTooLongError": (400, "Your key is too long"),
    "MalformedXML": (400, "The XML you provided was not well-formed or did not validate against our published schema"),
    "MetadataTooLarge": (400, "Your metadata headers exceed the maximum allowed metadata size"),
    "MissingContentLength": (411, "You must provide the Content-Length HTTP header."),
    "NoSuchBucket": (404, "The specified bucket does not exist"),
    "NoSuchKey": (404, "The specified key does not exist."),
    "NoSuchUpload": (404, "The specified upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed."),
    "NotImplemented": (501, "A header you provided implies functionality that is not implemented"),
    "PermanentRedirect": (301, "The bucket you are attempting to access must be addressed using the specified endpoint. "
                               "Please send all future requests to this endpoint."),
    "PreconditionFailed": (412, "At least one of the pre-conditions you specified did not hold"),
    "RequestTimeTooSkewed": (403, "The difference between the request time and the current time is too large."),
    "SignatureDoesNotMatch": (403, "The request signature we calculated does not match the signature you provided. "
                                   "Check your key and signing method."),
    "SlowDown": (503, "Please reduce your request rate."),
    "XAmzContentSHA256Mismatch": (400, "The provided 'x-amz-content-sha256' header does not match what was computed."),
}


def escaped(text: str) -> str:
    """As S3 writes a key: control characters become references, which XML 1.0 does not allow."""
    return re.sub("[\0-\x1f]", lambda found: f"&#x{ord(found[0]):x};", html.escape(text))


def elements(**values: object) -> str:
    return "".join(f"<{name}>{escaped(str(value))}</{name}>" for name, value in values.items())


def error(status: int, code: str, message: str = "", details: Mapping[str, object] = NO_HEADERS, headers: Mapping[str, str] = NO_HEADERS) -> Response:
    """`details` are the elements between the message and the ids."""
    _, usual_message = ERRORS.get(code, (status, code))
    request_id = secrets.token_hex(8).upper()
    host_id = base64.b64encode(secrets.token_bytes(56)).decode()

    values = {"Code": code, "Message": message or usual_message, **details, "RequestId": request_id, "HostId": host_id}
    content = "".join(f"<{name}>{html.escape(str(value), quote=False)}</{name}>" for name, value in values.items())
    document = f"{XML_DECLARATION}<Error>{content}</Error>"
    return Response(status, document.encode(), {"x-amz-request-id": request_id, "x-amz-id-2": host_id, **headers})


class Rejected(Exception):
    """A request breaks a rule of S3."""

    def __init__(self, code: str, message: str = "", details: Mapping[str, object] = NO_HEADERS, headers: Mapping[str, str] = NO_HEADERS) -> None:
        super().__init__(code)
        status, _ = ERRORS[code]
        self.response = error(status, code, message, details, headers)


def invalid_argument(message: str, name: str, value: str) -> Rejected:
    return Rejected("InvalidArgument", message, {"ArgumentName": name, "ArgumentValue": value})
