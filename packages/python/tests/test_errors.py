import smtplib
import socket
import urllib.error
from email.message import Message

import httpx
import pytest

import plexus
from plexus.errors import report


def behind(cause, link="__cause__"):
    error = RuntimeError("Not booked.")
    setattr(error, link, cause)
    return error


def in_group(error):
    return ExceptionGroup("some", [KeyError("other"), ExceptionGroup("more", [error])])


@pytest.mark.parametrize("wrap", [behind, in_group, urllib.error.URLError])
def test_the_errno_of_a_wrapped_error_is_reported(wrap):
    assert report(wrap(socket.gaierror(socket.EAI_AGAIN, "")))["causes"][-1]["code"] == "EAI_AGAIN"


async def test_a_refused_connection_is_found_behind_httpx():
    with socket.socket() as unheard:
        unheard.bind(("127.0.0.1", 0))
        async with httpx.AsyncClient(trust_env=False) as client:
            with pytest.raises(httpx.ConnectError) as raised:
                await client.get(f"http://127.0.0.1:{unheard.getsockname()[1]}")
    assert "ECONNREFUSED" in [cause.get("code") for cause in report(raised.value)["causes"]]


def test_a_response_is_reported_without_the_secrets_of_its_url():
    url, headers = "https://me:secret@shop.invalid/a?key=secret", Message()
    headers["Retry-After"] = "7"
    request = httpx.Request("GET", url)
    response = httpx.Response(429, headers=dict(headers))
    expected = {"status": 429, "retryAfter": "7", "url": "https://shop.invalid"}
    with urllib.error.HTTPError(url, 429, "", headers, None) as of_urllib:
        for error in (httpx.HTTPStatusError("", request=request, response=response), of_urllib):
            assert report(behind(error))["causes"][1].items() >= expected.items()


@pytest.mark.parametrize("wrap", [behind, in_group])
def test_a_wrapped_error_stays_final_and_keeps_its_code(wrap):
    assert report(wrap(plexus.FinalError("No.")))["final"]
    assert report(wrap(plexus.Error("NO_AGENT", "No.")))["code"] == "NO_AGENT"


def test_a_code_never_comes_with_the_text_of_an_exception_around_it():
    refusal = plexus.Error("INVALID_INPUT", "No such line.")
    assert report(behind(refusal))["message"] == "No such line."
    final = plexus.FinalError("The ledger refuses it.")
    final.__cause__ = refusal
    assert report(final)["message"] == "The ledger refuses it."
    assert "code" not in report(final)


def test_an_error_that_was_handled_does_not_end_the_work():
    assert "final" not in report(behind(plexus.FinalError("No."), "__context__"))


def test_a_circle_of_causes_ends():
    error = behind(first := KeyError())
    first.__cause__ = error
    assert len(report(error)["causes"]) == 2


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (smtplib.SMTPDataError(451, b"Later."), "SMTP 451"),
        (smtplib.SMTPSenderRefused(550, b"No.", "a@b.invalid"), "SMTP 550"),
        (smtplib.SMTPRecipientsRefused({"a": (550, b""), "b": (450, b"")}), "SMTP 450"),
        (smtplib.SMTPServerDisconnected("Closed."), None),
    ],
)
def test_the_reply_of_a_mail_server_is_reported(error, code):
    assert report(behind(error))["causes"][1].get("code") == code
