"""The tests run in the folder in which run.sh has installed both libraries."""

import pytest
from servers import Proxy, Server


@pytest.fixture
def start(tmp_path):
    """Starts servers, with configuration keys as keyword arguments. The command `prepare` runs first."""
    servers = []

    def start(name="data", prepare=(), **keys):
        servers.append(Server(tmp_path, name, keys))
        if prepare:
            servers[-1].ombak(*prepare)
        servers[-1].start()
        return servers[-1]

    yield start
    for server in servers:
        server.kill()


@pytest.fixture
def server(start):
    return start()


@pytest.fixture
def proxy(server):
    with Proxy(server) as proxy:
        yield proxy
