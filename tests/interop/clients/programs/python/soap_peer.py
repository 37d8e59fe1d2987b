"""zeep as a client of `shop.wsdl`, or a mock of that service: soap_peer.py client|server"""

import sys
import uuid
from pathlib import Path
from xml.etree import ElementTree

from lines import AUTHORIZATION, Call, Failure, piece, run_client
from mock_api import Answer, Request, serve

ADDRESSING = "http://www.w3.org/2005/08/addressing"
MEDIA_TYPES = {
    "http://schemas.xmlsoap.org/soap/envelope/": "text/xml",
    "http://www.w3.org/2003/05/soap-envelope": "application/soap+xml",
}


def be_client() -> None:
    import zeep
    from zeep.wsa import WsAddressingPlugin
    from zeep.wsse.username import UsernameToken

    class SameMessage(zeep.Plugin):
        """zeep makes a new `MessageID` for each attempt, and does not check `RelatesTo`."""

        def __init__(self, key: str) -> None:
            self.id, self.outcome = uuid.uuid5(uuid.NAMESPACE_OID, key).urn, ""

        def egress(self, envelope, headers, *_):
            envelope.find(f".//{{{ADDRESSING}}}MessageID").text = self.id
            return envelope, headers | {"Authorization": AUTHORIZATION}

        def ingress(self, envelope, headers, *_):
            relates_to = envelope.findtext(f".//{{{ADDRESSING}}}RelatesTo")
            if relates_to != self.id:
                raise Failure("RelatesTo", f"{relates_to} is not {self.id}")
            self.outcome = headers.get("idempotency-status", "")
            return envelope, headers

    def make(call: Call) -> str:
        same = SameMessage(call.message_key)
        # The token has a new nonce in each attempt.
        token = UsernameToken("customer", "password", use_digest=True)
        client = zeep.Client(str(Path(__file__).with_name("shop.wsdl")), token, plugins=[WsAddressingPlugin(), same])
        shop = client.create_service(f"{{urn:shop}}{call.mode}", f"{call.url}/soap")
        try:
            call.got(shop.Pay(call.order, call.amount))
        except zeep.exceptions.Fault as fault:
            code = fault.code.rpartition(":")[2].partition(".")[0]
            # SOAP 1.2 has renamed the codes of 1.1.
            raise Failure({"Client": "Sender", "Server": "Receiver"}.get(code, code), fault.message) from fault
        return same.outcome

    run_client("zeep", make)


def pay(sent: Request) -> Answer:
    envelope = ElementTree.fromstring(sent.body)
    soap = envelope.tag[1:].partition("}")[0]
    text = piece(envelope.findtext(".//{urn:shop}name"), 0).result()
    return Answer(
        f"{MEDIA_TYPES[soap]}; charset=utf-8",
        f'<s:Envelope xmlns:s="{soap}" xmlns:a="{ADDRESSING}">'
        f"<s:Header><a:RelatesTo>{envelope.findtext(f'.//{{{ADDRESSING}}}MessageID')}</a:RelatesTo></s:Header>"
        f'<s:Body><Piece xmlns="urn:shop">{text}</Piece></s:Body></s:Envelope>'
    )


if sys.argv[1] == "client":
    be_client()
else:
    serve(pay)
