"""The errors of a handler, and what the host is told of them. Only the host judges them."""

import contextlib
import errno
import smtplib
import socket
from typing import Any

import httpx

MAX_CAUSES = 32
MAX_MESSAGE = 2_000


class Error(Exception):
    """A refusal of the host, or the failure of a child. `code` is one of Plexus's error codes."""

    def __init__(self, code: str, message: str, *, retryable: bool | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.retryable = retryable


class FinalError(Exception):
    """Gives the work up at once, because no retry can help."""


def report(error: BaseException) -> dict[str, Any]:
    """Describes a handler's failure in the shape of the protocol."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    causes = [_facts(one) for one in _chain(error, "__cause__", "__context__", "reason")]
    found: dict[str, Any] = {"message": "{name}: {message}".format(**causes[0]), "causes": causes}
    if isinstance(error, FinalError):
        found["message"] = causes[0]["message"]
    # An error in `__context__` has been handled, so it does not say how the work ends.
    for one in reversed(_chain(error, "__cause__")):
        if isinstance(one, FinalError):
            found["final"] = True
        elif isinstance(one, Error) and not isinstance(error, FinalError):
            # Outside callers may read the message of a code, so it must not be a wrapper's text.
            found["message"] = str(one)[:MAX_MESSAGE]
            found["code"] = one.code
            if one.retryable is not None:
                found["retryable"] = one.retryable
    return found


def _chain(error: BaseException, *links: str) -> list[BaseException]:
    """Lists an error, the members of groups and the linked errors, the nearest first."""
    chain = [error]
    for one in chain:
        members = one.exceptions if isinstance(one, BaseExceptionGroup) else ()
        for linked in (*members, *(_read(one, link) for link in links)):
            if isinstance(linked, BaseException) and linked not in chain:
                chain.append(linked)
    return chain[:MAX_CAUSES]


def _facts(error: BaseException) -> dict[str, Any]:
    facts: dict[str, Any] = {"name": type(error).__name__, "message": str(error)[:MAX_MESSAGE]}
    if code := _code(error):
        facts["code"] = code
    # httpx, requests and the SDKs keep a response. urllib and aiohttp put its fields on the error.
    for source in (_read(error, "response"), error):
        status = _read(source, "status_code") or _read(source, "status")
        if isinstance(status, int):
            facts["status"] = status
            if pause := (_read(source, "headers") or {}).get("retry-after"):
                facts["retryAfter"] = str(pause)
            break
    with contextlib.suppress(httpx.InvalidURL):
        url = httpx.URL(str(_read(_read(error, "request"), "url") or _read(error, "url")))
        if url.host:  # the rest of a URL may hold a secret
            facts["url"] = f"{url.scheme}://{url.netloc.decode()}"
    return facts


def _code(error: BaseException) -> str | None:
    if isinstance(error, smtplib.SMTPResponseException):
        return f"SMTP {error.smtp_code}"
    if isinstance(error, smtplib.SMTPRecipientsRefused) and error.recipients:
        # One recipient whom the server only defers is worth another try.
        return f"SMTP {min(code for code, _ in error.recipients.values())}"
    if isinstance(error, socket.gaierror):
        return "EAI_AGAIN" if error.errno == socket.EAI_AGAIN else "ENOTFOUND"
    if isinstance(error, TimeoutError | httpx.TimeoutException):
        return "ETIMEDOUT"
    if isinstance(error, OSError) and isinstance(error.errno, int):
        return errno.errorcode.get(error.errno)
    return "ECONNREFUSED" if isinstance(error, ConnectionRefusedError) else None


def _read(source: object, name: str) -> Any:
    """Like `getattr` with a default, also for a property that raises, as some of httpx do."""
    try:
        return getattr(source, name)
    except Exception:
        return None
