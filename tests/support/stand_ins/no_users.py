"""The `Access` of the stand-in nodes, whose pool has neither users nor links."""

from ralnode.api import NotFoundError


class NoUsers:
    def users(self):
        return {}

    def requires_sign_in(self):
        return False

    async def authenticate(self, name, password):
        return None

    async def unlock_link(self, secret, password):
        raise NotFoundError("this link opens nothing")

    async def open_link(self, secret, path, ticket):
        raise NotFoundError("this link opens nothing")
