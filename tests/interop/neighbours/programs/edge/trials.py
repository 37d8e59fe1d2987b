"""Tries the manual's configurations: trials.py ONCEGATE TRIAL. Prints how often one order has run.

Only addresses, ports, paths and the group are replaced in them. Every server listens on 127.0.0.1.
"""

import http.client
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, HTTPServer, ThreadingHTTPServer
from pathlib import Path
from socketserver import ForkingMixIn

DOCS = Path(__file__).resolve().parents[5] / "docs/operations"
# Where tests/setup.sh installs the programs that Debian lacks, such as Traefik.
INSTALLED = Path(__file__).resolve().parents[5] / "target/neighbours/bin"
HOST, NAME = "127.0.0.1", "api.example.com"
TIMEOUT_S = 60
UPLOAD_BYTES = 32 << 20


class Api(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    orders = 0
    first_event_has_arrived = threading.Event()

    def do_POST(self) -> None:
        received = len(self.rfile.read(int(self.headers["Content-Length"])))
        Api.orders += self.path == "/orders"
        seen = {name: self.headers[f"X-Forwarded-{name}"] for name in ("For", "Proto", "Host")}
        body = json.dumps({"received": received, **seen}).encode()
        self.wfile.write(b"HTTP/1.1 201 Created\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def do_GET(self) -> None:
        self.close_connection = True
        if self.headers["Upgrade"] == "websocket":
            self.wfile.write(
                b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
            )
            self.wfile.write(self.rfile.readline())
            return
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\ndata: 1\n\n")
        if self.first_event_has_arrived.wait(TIMEOUT_S):
            self.wfile.write(b"data: 2\n\n")


class ForkingServer(ForkingMixIn, HTTPServer):
    """Serves each connection in a process of its own."""


def killed_api(log: Path) -> HTTPServer:
    """An API whose process is killed after it has executed a write, and before it responds."""

    class Killed(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            with open(log, "a") as executions:
                print(self.path, file=executions)
            os.kill(os.getpid(), signal.SIGKILL)

    return ForkingServer((HOST, 0), Killed)


def free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return int(listener.getsockname()[1])


def until(what: str, check: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            if check():
                return
        except OSError:
            pass
        time.sleep(0.1)
    raise TimeoutError(what)


def block(page: str, language: str, containing: str, replacements: dict[str, object]) -> str:
    """A code block of the manual."""
    blocks: list[str] = re.findall(rf"(?s)```{language}\n(.*?)```", (DOCS / page).read_text())
    text = next(one for one in blocks if containing in one)
    for old, new in replacements.items():
        assert old in text, f"{page} no longer has {old}"
        text = text.replace(old, str(new))
    return text


class Site(ExitStack):
    """A directory, the API, and the processes of one trial."""

    def __init__(self, oncegate: str) -> None:
        super().__init__()
        self.oncegate, self.port, self.gateway_port = oncegate, free_port(), free_port()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.env = {"PATH": f"{INSTALLED}:{os.environ['PATH']}:/usr/sbin", "HOME": str(self.directory)}
        self.serve(ThreadingHTTPServer((HOST, 0), Api))
        self.run(
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout privkey.pem -out fullchain.pem -subj /CN=trial "
            f"-addext subjectAltName=DNS:{NAME},IP:{HOST}"
        )
        self.trust = ssl.create_default_context(cafile=self.directory / "fullchain.pem")

    def serve(self, api: HTTPServer) -> None:
        self.api = api
        threading.Thread(target=api.serve_forever, daemon=True).start()

    def run(self, line: str) -> None:
        done = subprocess.run(line.split(), cwd=self.directory, env=self.env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"

    def start(self, line: str, port: int) -> None:
        log = self.enter_context(open(self.directory / "log", "a"))
        process = subprocess.Popen(line.split(), cwd=self.directory, env=self.env, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)

        def listens() -> bool:
            assert process.poll() is None, (self.directory / "log").read_text()
            with socket.create_connection((HOST, port)):
                return True

        until(line, listens)

    def start_gateway(self, settings: str) -> None:
        self.run(f"{self.oncegate} init --upstream {HOST}:{self.api.server_port} --api json --caller anyone")
        with open(self.directory / "oncegate.toml", "a") as policy:
            policy.write(f'\n{settings}\n[admin]\naddress = "{HOST}:0"\n')
        self.start(f"{self.oncegate} serve --config oncegate.toml", self.gateway_port)

    def connect(self, name: str = NAME) -> ssl.SSLSocket:
        return self.trust.wrap_socket(socket.create_connection((HOST, self.port), TIMEOUT_S), server_hostname=name)

    def send(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> http.client.HTTPResponse:
        client = self.enter_context(closing(http.client.HTTPConnection(NAME)))
        client.sock = self.connect()
        client.request(method, path, body, headers)
        return client.getresponse()

    def order(self, outcome: str) -> dict[str, object]:
        forged = {"Forwarded": "for=203.0.113.7;proto=http;host=other.test", "X-Forwarded-Host": "other.test"}
        response = self.send("POST", "/orders", b"{}", {"Idempotency-Key": "a", **forged})
        assert (response.status, response.headers["Idempotency-Status"]) == (201, outcome), response.read()
        return dict(json.load(response))


def through_proxy(site: Site) -> None:
    site.start_gateway(block("edge.md", "toml", "trusted_proxies", {"8080": site.gateway_port}))
    seen = site.order("fresh")
    assert (seen["Proto"], seen["Host"], seen["For"]) == ("https", NAME, f"{HOST}, {HOST}"), seen
    site.order("replayed")

    upload = site.send("POST", "/files", bytes(UPLOAD_BYTES), {})
    assert upload.status == 201 and json.load(upload)["received"] == UPLOAD_BYTES, upload.status

    events = site.send("GET", "/events", None, {})
    assert events.read(9) == b"data: 1\n\n"
    Api.first_event_has_arrived.set()
    assert events.read() == b"data: 2\n\n"

    with site.connect() as client, client.makefile("rb") as lines:
        client.sendall(
            f"GET /chat HTTP/1.1\r\nHost: {NAME}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode()
        )
        assert lines.readline().startswith(b"HTTP/1.1 101")
        http.client.parse_headers(lines)
        client.sendall(b"ping\n")
        assert lines.readline() == b"ping\n"


def nginx(site: Site) -> None:
    ports: dict[str, object] = {":8080": f":{site.gateway_port}", "listen 443": f"listen {HOST}:{site.port}"}
    server = block("edge.md", "nginx", "server", ports | {f"/etc/letsencrypt/live/{NAME}": site.directory})
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    main = f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths}\n{server} }}"
    (site.directory / "nginx.conf").write_text(main)
    site.start(f"nginx -e stderr -p {site.directory} -c nginx.conf", site.port)
    through_proxy(site)


def caddy(site: Site) -> None:
    # With its own certificate, Caddy contacts no authority.
    address = f"{NAME}:{site.port} {{\nbind {HOST}\ntls fullchain.pem privkey.pem"
    server = block("edge.md", "caddyfile", "reverse_proxy", {"8080": site.gateway_port, f"{NAME} {{": address})
    (site.directory / "Caddyfile").write_text("{\nadmin off\nauto_https disable_redirects\nocsp_stapling off\n}\n" + server)
    site.start("caddy run --config Caddyfile", site.port)
    through_proxy(site)


def start_traefik(site: Site, more: dict[str, object]) -> None:
    routes = block("edge.md", "yaml", "loadBalancer", {"8080": site.gateway_port, **more})
    certificates = "tls: {certificates: [{certFile: fullchain.pem, keyFile: privkey.pem}]}\n"
    (site.directory / "routes.yaml").write_text(routes + certificates)
    options = f"--entrypoints.websecure.address={HOST}:{site.port} --providers.file.filename=routes.yaml"
    site.start(f"traefik --global.checknewversion=false {options}", site.port)

    def has_certificate() -> bool:
        with site.connect():
            return True

    until("Traefik's configuration", has_certificate)
    # Without the gateway, the route fails. Without the route, Traefik responds with 404.
    until("Traefik's route", lambda: site.send("OPTIONS", "/shop/", None, {}).status != 404)


def traefik(site: Site) -> None:
    start_traefik(site, {})
    through_proxy(site)


def traefik_retries(site: Site) -> None:
    retry = '{attempts: 3, status: ["409", "500-599"], retryNonIdempotentMethod: true}'
    middlewares = f"    strip: {{stripPrefix: {{prefixes: [/shop]}}}}\n    retry: {{retry: {retry}}}\n    no-forwarded:"
    start_traefik(site, {"[no-forwarded]": "[no-forwarded, strip, retry]", "    no-forwarded:": middlewares})
    log = site.directory / "executions"
    site.serve(killed_api(log))
    site.start_gateway(block("edge.md", "toml", "trusted_proxies", {"8080": site.gateway_port}))
    for _ in range(2):
        assert site.send("POST", "/shop/orders", b"{}", {"Idempotency-Key": "a"}).status >= 400
    site.send("POST", "/shop/notes", b"{}", {})
    executions = log.read_text().split()
    assert executions.count("/notes") == 3, f"a write without a key shows Traefik's retries: {executions}"
    Api.orders = executions.count("/orders")


def start_pebble(site: Site, challenge_port: int) -> str:
    """Returns the URL of its directory. Its DNS server resolves every name to this machine."""
    acme, management, dns = free_port(), free_port(), free_port()
    unused = "-http01= -https01= -tlsalpn01= -defaultIPv6="
    site.start(f"pebble-challtestsrv -dns01 {HOST}:{dns} -management {HOST}:{free_port()} {unused}", dns)
    settings = {
        "listenAddress": f"{HOST}:{acme}",
        "managementListenAddress": f"{HOST}:{management}",
        "certificate": "fullchain.pem",
        "privateKey": "privkey.pem",
        "httpPort": challenge_port,
        "tlsPort": free_port(),
    }
    (site.directory / "pebble.json").write_text(json.dumps({"pebble": settings}))
    site.env |= {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "REQUESTS_CA_BUNDLE": "fullchain.pem"}
    site.start(f"pebble -config pebble.json -dnsserver {HOST}:{dns}", management)
    with closing(http.client.HTTPSConnection(HOST, management, context=site.trust)) as client:
        client.request("GET", "/roots/0")
        site.trust = ssl.create_default_context(cadata=client.getresponse().read().decode())
    return f"https://{HOST}:{acme}/dir"


def certbot(site: Site) -> None:
    challenge_port, tls, hook = free_port(), site.directory / "tls", site.directory / "hook"
    options = (
        f" --server {start_pebble(site, challenge_port)} --http-01-address {HOST} --http-01-port {challenge_port} -n"
        " --agree-tos --register-unsafely-without-email --config-dir certbot --work-dir certbot --logs-dir certbot"
    )
    hook.write_text(block("edge.md", "sh", "#!/bin/sh", {"/etc/oncegate/tls": tls, "oncegate-tls": os.getgid()}))
    hook.chmod(0o755)
    command = block("edge.md", "sh", "certbot certonly", {"/usr/local/bin/oncegate-certificate": hook}) + options

    def is_served(name: str) -> bool:
        issued = (site.directory / "certbot/live" / name / "cert.pem").read_text()
        with site.connect(name) as client:
            return client.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert(issued)

    site.run(command)
    site.port = site.gateway_port
    settings = block("edge.md", "toml", "[tls]", {"/etc/oncegate/tls": tls})
    site.start_gateway(f'{settings}[listener]\naddress = "{HOST}:{site.port}"')
    site.order("fresh")
    site.run(command.replace(NAME, "shop.example.com"))
    until("the second certificate", lambda: is_served("shop.example.com"))
    first = (tls / NAME / "fullchain.pem").read_text()
    site.run("certbot renew --force-renewal --no-random-sleep-on-renew" + options)
    assert (tls / NAME / "fullchain.pem").read_text() != first, "the renewal has not run the hook"
    until("the renewed certificates", lambda: is_served(NAME) and is_served("shop.example.com"))
    site.order("replayed")


if __name__ == "__main__":
    with Site(os.path.abspath(sys.argv[1])) as started:
        trials = {trial.__name__: trial for trial in (nginx, caddy, traefik, traefik_retries, certbot)}
        trials[sys.argv[2].replace("-", "_")](started)
    print(Api.orders)
