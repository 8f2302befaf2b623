import pytest
from servers import Mock


@pytest.fixture
def mock(request):
    def start(*replies):
        server = Mock(replies)
        request.addfinalizer(server.stop)
        return server

    return start
