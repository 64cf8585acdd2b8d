"""The WebSocket handshake and framing."""

import base64

import brokers
import pytest
import remote
import websocket

CONNECT = "CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\0"


@pytest.fixture
def upgrade(nodes):
    sockets = []

    def start(node=0, path="/ws", **options):
        url = f"ws://127.0.0.1:{nodes.web_port(node)}{path}"
        sockets.append(websocket.create_connection(url, remote.PATIENCE, suppress_origin="origin" not in options, **options))
        return sockets[-1]

    yield start
    for socket in sockets:
        socket.shutdown()


@pytest.mark.parametrize(
    "offered, chosen",
    [("v10.stomp, v11.stomp, v12.stomp", "v12.stomp"), ("v12.stomp, v11.stomp", "v12.stomp"), ("v10.stomp", "v10.stomp"), (None, None)],
)
def test_the_highest_subprotocol_is_chosen(upgrade, offered, chosen):
    socket = upgrade(header={"Sec-WebSocket-Protocol": offered})
    assert socket.getheaders().get("sec-websocket-protocol") == chosen
    socket.send(CONNECT)
    assert socket.recv().startswith("CONNECTED\n")


@pytest.mark.parametrize("options, status", [({"path": "/other"}, 404), ({"origin": "http://other.example"}, 403)], ids=["path", "origin"])
def test_the_upgrade_is_refused(upgrade, options, status):
    with pytest.raises(websocket.WebSocketBadStatusException) as refusal:
        upgrade(**options)
    assert refusal.value.status_code == status


@pytest.mark.parametrize("node, opcode", [(0, websocket.ABNF.OPCODE_TEXT), (brokers.BINARY_NODE, websocket.ABNF.OPCODE_BINARY)])
def test_ws_frame_chooses_the_type_of_messages(upgrade, node, opcode):
    socket = upgrade(node, "/ws?query=ignored")
    socket.send_binary(CONNECT.encode())
    assert socket.recv_data()[0] == opcode


def test_frames_are_received_in_any_split_and_sent_one_per_message(upgrade):
    socket = upgrade()
    socket.send(CONNECT[:10])
    socket.send(CONNECT[10:] + "BEGIN\ntransaction:t\nreceipt:1\n\n\0DISCONNECT\nreceipt:2\n\n\0")
    assert socket.recv().startswith("CONNECTED\n")
    assert [socket.recv(), socket.recv()] == [f"RECEIPT\nreceipt-id:{number}\n\n\0\n" for number in (1, 2)]
    assert socket.recv_data()[0] == websocket.ABNF.OPCODE_CLOSE


@pytest.mark.parametrize("node, user", [(0, "guest"), (brokers.HTTP_AUTH_NODE, "limited")])
def test_use_http_auth_prefers_the_login_of_the_http_request(nodes, upgrade, node, user):
    socket = upgrade(node, header={"Authorization": "Basic " + base64.b64encode(b"limited:a:b").decode()})
    socket.send(CONNECT)
    assert socket.recv().startswith("CONNECTED\n")
    listed = nodes.connection(socket.sock.getsockname()[1])
    assert (listed["protocol"], listed["user"]) == ("Web STOMP 1.2", user)


def test_use_http_auth_refuses_a_wrong_password(upgrade):
    socket = upgrade(brokers.HTTP_AUTH_NODE, header={"Authorization": "Basic " + base64.b64encode(b"guest:wrong").decode()})
    socket.send(CONNECT)
    assert socket.recv().startswith("ERROR\nmessage:Bad CONNECT\n")
