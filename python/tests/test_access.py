"""Settings that the servers deny end the wait of a new client, and not that of one which has worked."""

import math
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import PATIENCE_S, Launch, Server, Start, assert_free, eventually, finish, said

from leasehold import AccessDenied, Client, NoQuorum


@pytest.mark.parametrize(
    ("options", "rights", "cause"),
    [
        ("username=ann&password=wrong", "~* +@all", "WRONGPASS"),
        ("password=needless", "", "has no password"),
        ("db=99", "", "database number"),
        ("username=ann&password=word", "~* +@all -fcall", "fcall"),
        ("username=ann&password=word", "~shop:* +@all", "leasehold.acl"),
        ("username=ann&password=word", "~* +@all -set", "'set' command|may not SET"),
    ],
)
def test_a_new_client_gives_up_whatever_its_wait(start: Start, options: str, rights: str, cause: str) -> None:
    server = start()
    Client(server.url, connect_timeout=PATIENCE_S).declare_new()
    assert server.ask(f"ACL SETUSER ann on >word &* {rights}") == "+OK\r\n"
    for wait in 0, math.inf:
        locks = Client(f"{server.url}?{options}", connect_timeout=PATIENCE_S, request_timeout=4)
        with pytest.raises(AccessDenied, match=cause), locks.lease("job", wait=wait):
            pass


def test_every_call_names_a_wrong_password(start: Start) -> None:
    locks = Client(start("--requirepass", "word").url, connect_timeout=PATIENCE_S)
    job = locks.lease("job", min_interval=3600, wait=math.inf)
    for call in locks.declare_new, lambda: locks.holder("job"), job.__enter__:
        with pytest.raises(AccessDenied):
            call()


def test_a_minority_that_denies_is_like_one_that_is_down(servers: list[Server]) -> None:
    servers[0].ask("CONFIG SET requirepass word")
    assert_free(Client(), "job")
    servers[1].kill()
    with pytest.raises(NoQuorum) as refused, Client().lease("job", wait=3):
        pass
    assert type(refused.value) is NoQuorum


def test_a_new_client_outlasts_a_short_refusal(start: Start) -> None:
    server = start()
    Client(server.url, connect_timeout=PATIENCE_S).declare_new()
    with ThreadPoolExecutor() as pool:
        block = pool.submit(assert_free, Client(server.url, user="ann", password="word"), "job")
        eventually(lambda: "ann" in server.ask("ACL LOG"))
        server.ask("ACL SETUSER ann on >word ~* &* +@all")
        block.result()


def test_a_client_that_has_worked_and_its_fork_outlast_a_rotation(servers: list[Server], launch: Launch) -> None:
    def set_password(password: str) -> None:
        for server in servers:
            server.ask(f"ACL SETUSER ann on resetpass >{password} ~* &* +@all")
            server.ask("CLIENT KILL USER ann")

    set_password("word")
    program = launch("""
        import logging
        logging.disable()
        locks = leasehold.Client(user="ann", password="word", wait=60)
        with locks.lease("job"):
            pass
        print("worked")
        input()
        child = os.fork()
        try:
            with locks.lease("job", wait=4):
                pass
        except leasehold.NoQuorum as error:
            os.write(1, f"{type(error).__name__}\\n".encode())
        with locks.lease("job"):
            print("ran")
        if child:
            os.wait()
    """)
    assert said(program) == "worked"
    set_password("other")
    print(file=program.stdin, flush=True)
    assert [said(program), said(program)] == ["NoQuorum"] * 2
    for server in servers:
        server.ask("ACL SETUSER ann >word")
    assert finish(program).count("ran") == 2
