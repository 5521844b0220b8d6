"""Certificates as people make them, and the options for them in URLs."""

import math
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from conftest import PATIENCE_S, Launch, Start, assert_free, eventually, finish, free_port

from leasehold import AccessDenied, Client, ConfigError


class Encrypted(NamedTuple):
    url: str
    certificate: Path
    key: Path


def encrypted(start: Start, folder: Path, request: str = "-subj /CN=localhost", *options: str) -> Encrypted:
    """A server with a certificate from `openssl req -x509`."""
    port = free_port()
    certificate, key = folder / f"{port} a.pem", folder / f"{port}.key"
    command = ["openssl", *f"req -x509 -newkey rsa:2048 -nodes {request}".split()]
    subprocess.run([*command, "-out", certificate, "-keyout", key], check=True, capture_output=True)
    files = ["--tls-cert-file", str(certificate), "--tls-key-file", str(key), "--tls-ca-cert-file", str(certificate)]
    start(*f"--bind 127.0.0.1 --tls-port {port} --tls-auth-clients no".split(), *files, *options)
    return Encrypted(f"rediss://localhost:{port}", certificate, key)


def assert_works(url: str | list[str], **settings: Any) -> None:  # noqa: ANN401
    locks = Client(url, connect_timeout=PATIENCE_S, request_timeout=4, **settings)
    locks.declare_new()
    assert_free(locks, "job")


def refusal(url: str | list[str], **settings: Any) -> str:  # noqa: ANN401
    with pytest.raises(AccessDenied) as refused:
        Client(url, connect_timeout=PATIENCE_S, **settings).declare_new()
    return str(refused.value)


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize(
    "request_",
    [
        "-subj /CN=localhost",
        "-subj /CN=a -addext subjectAltName=DNS:localhost",
        # Version 1, with OpenSSL before 3.2 and with LibreSSL.
        "-subj /CN=localhost -config /dev/null",
    ],
)
def test_a_self_signed_certificate_is_its_own_root(start: Start, tmp_path: Path, request_: str, protocol: str) -> None:
    server = encrypted(start, tmp_path, request_, "--tls-protocols", protocol)
    assert_works(server.url, tls_ca=server.certificate)
    assert_works(server.url, tls_insecure=True, namespace="other")


def test_another_certificate_or_name_is_refused_with_the_argument_to_pass(start: Start, tmp_path: Path) -> None:
    server, other = encrypted(start, tmp_path, "-subj /CN=redis.example"), encrypted(start, tmp_path)
    assert "name the server's own certificate with the setting tls_ca" in refusal(server.url, tls_ca=other.certificate)
    assert "tls_insecure=True" in refusal(server.url, tls_ca=other.certificate)
    assert "tls_server_name" in refusal(server.url, tls_ca=server.certificate)
    assert_works(server.url, tls_ca=server.certificate, tls_server_name="redis.example")


def test_an_unknown_root_names_both_ways_out(start: Start, tmp_path: Path) -> None:
    server = encrypted(start, tmp_path, "-subj /CN=a -config /dev/null -addext subjectAltName=DNS:localhost")
    told = refusal(server.url, tls_ca=encrypted(start, tmp_path).certificate)
    assert "tls_ca" in told and "tls_insecure=True" in told


@pytest.mark.parametrize("server", ["Server-only", "Generic-cert"])
def test_certificates_as_in_the_tests_of_redis(start: Start, tmp_path: Path, server: str) -> None:
    def openssl(arguments: str) -> None:
        subprocess.run(["openssl", *arguments.split()], cwd=tmp_path, check=True, capture_output=True)

    # Neither has a subjectAltName. Without extensions, OpenSSL before 3.2 writes version 1.
    (tmp_path / "usage").write_text("keyUsage=digitalSignature,keyEncipherment")
    openssl("req -x509 -newkey rsa:2048 -nodes -subj /CN=root -keyout root.key -out root")
    for name, extensions in ("Server-only", "-extfile usage"), ("Generic-cert", ""):
        openssl(f"req -new -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out request")
        openssl(f"x509 -req -in request -CA root -CAkey root.key -CAcreateserial -out {name} {extensions}")
    port, own, root = free_port(), tmp_path / server, tmp_path / "root"
    files = ["--tls-cert-file", str(own), "--tls-key-file", f"{own}.key", "--tls-ca-cert-file", str(root)]
    start("--bind", "127.0.0.1", "--tls-port", str(port), *files)
    url = f"rediss://localhost:{port}"
    identity: dict[str, Any] = {"tls_cert": tmp_path / "Generic-cert", "tls_key": tmp_path / "Generic-cert.key"}
    remedy = "own certificate with the setting tls_ca, and its common name .* tls_server_name"
    with pytest.raises(AccessDenied, match=remedy), Client(url, tls_ca=root, **identity).lease("job", wait=math.inf):
        pass
    assert_works(url, tls_ca=own, tls_server_name=server, **identity)
    with pytest.raises(AccessDenied), Client(url, tls_ca=own, tls_server_name=server).lease("job", wait=math.inf):
        pass
    with pytest.raises(ConfigError, match="do not go together"):
        Client(url, tls_ca=own, tls_cert=identity["tls_cert"], tls_key=f"{root}.key").is_ready()


def test_not_verifying_warns_and_conflicts_with_roots(
    start: Start, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    server = encrypted(start, tmp_path, "-subj /CN=elsewhere")
    locks = Client(server.url, tls_insecure=True, connect_timeout=PATIENCE_S)
    locks.declare_new()
    eventually(lambda: locks.is_ready() and "WARNING" in caplog.text and "not verified" in caplog.text)
    for url, insecure in [(server.url, True), (f"{server.url}?ssl_cert_reqs=none", None)]:
        with pytest.raises(ConfigError, match="tls_ca would be ignored"):
            Client(url, tls_insecure=insecure, tls_ca=server.certificate).is_ready()
    with pytest.raises(ConfigError, match="would not be encrypted"):
        Client("redis://localhost:1", tls_insecure=True).is_ready()


@pytest.mark.parametrize("reqs", ["required", "CERT_REQUIRED", "optional", "CERT_OPTIONAL"])
def test_the_url_of_celery_names_the_files(start: Start, tmp_path: Path, reqs: str) -> None:
    server = encrypted(start, tmp_path, "-subj /CN=localhost", "--tls-auth-clients", "yes")
    url = f"{server.url}/0?ssl_cert_reqs={reqs}&ssl_certfile={server.certificate}&ssl_keyfile={server.key}"
    assert_works(f"{url}&ssl_ca_certs={server.certificate}".replace(" ", "%20"))
    other = encrypted(start, tmp_path).certificate
    assert "not trusted" in refusal(f"{url}&ssl_ca_certs={other}".replace(" ", "+"))


@pytest.mark.parametrize("none", ["none", "CERT_NONE"])
def test_none_turns_verification_off_for_its_own_url_only(start: Start, tmp_path: Path, none: str) -> None:
    first, second, third = (encrypted(start, tmp_path) for _ in range(3))
    trusting = [f"{first.url}?ssl_cert_reqs={none}", f"{second.url}?ssl_ca_certs={second.certificate}"]
    told = refusal([*trusting, f"{third.url}?ssl_ca_certs={first.certificate}"])
    assert third.url.removeprefix("rediss://") in told and "not trusted" in told
    assert_works([*trusting, f"{third.url}?ssl_ca_certs={third.certificate}"])


def test_on_macos_the_parent_reads_the_roots_for_its_forks(start: Start, tmp_path: Path, launch: Launch) -> None:
    server = encrypted(start, tmp_path, "-subj /CN=a -config /dev/null -addext subjectAltName=DNS:localhost")
    program = f"""
        import importlib
        sys.platform = "darwin"
        client = importlib.reload(leasehold._client).Client({server.url!r}, connect_timeout={PATIENCE_S})
        os.environ["SSL_CERT_FILE"] = {str(server.certificate)!r}
        if os.fork() == 0:
            os.environ["SSL_CERT_FILE"] = "/dev/null"
            client.declare_new()
            sys.exit(0)
        print(os.wait()[1])
    """
    assert finish(launch(program)) == "0"
