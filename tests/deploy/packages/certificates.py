"""A certificate for servers on 127.0.0.1, from an authority that no machine trusts."""

from pathlib import Path

from place import output_of


def make_certificates(folder: Path) -> Path:
    """Writes server.key and server.pem, and both of them in both.pem. Returns the authority's certificate."""
    new = "openssl req -x509 -days 1 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    authority = "-subj /CN=authority -keyout ca.key -out ca.pem"
    server = "-subj /CN=server -keyout server.key -out server.pem -CA ca.pem -CAkey ca.key"
    server += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    for options in (authority, server):
        output_of(f"{new} {options}".split(), cwd=folder)
    both = [(folder / name).read_text() for name in ("server.key", "server.pem")]
    (folder / "both.pem").write_text("".join(both))
    return folder / "ca.pem"
