"""A client of the console's API."""
import json
import urllib.error
import urllib.parse
import urllib.request

from secured import password


class Api:
    """A client with cookies. A failed request returns the error's code; `status` and `headers` are those of the last response."""

    def __init__(self, url, context=None):
        self.url = url
        self.opener = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(), urllib.request.HTTPSHandler(context=context))

    def send(self, route, **options):
        try:
            response = self.opener.open(urllib.request.Request(f"{self.url}/api/v1/{route}", **options), timeout=90)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            self.status, self.headers, text = response.status, response.headers, response.read().decode()
        if self.headers["content-type"] != "application/json":
            return text
        return json.loads(text) if self.status == 200 else json.loads(text)["error"]["code"]

    def get(self, route, **parameters):
        return self.send(f"{route}?{urllib.parse.urlencode({name.rstrip('_'): value for name, value in parameters.items()})}")

    def post(self, route, **body):
        return self.send(route, data=json.dumps(body).encode(), headers={"Content-Type": "application/json"})

    def read_all(self, **parameters):
        pages = [self.get("records", **parameters)]
        while pages[-1]["stop"] != "end":
            pages.append(self.get("records", **{**parameters, "cursor": pages[-1]["cursor"]}))
        return [record for page in pages for record in page["records"]]


def column(rows, *names):
    return [tuple(row[name] for name in names) if names[1:] else row[names[0]] for row in rows]


def logged_in(url, user, context=None):
    api = Api(url, context)
    assert api.post("login", user=user, password=password(user))["user"] == user
    return api


def flows(api):
    """The edges of the graph, with the kind and name of their nodes."""
    graph = api.get("graph")
    names = {node["id"]: f"{node['kind']} {node['name']}" for node in graph["nodes"]}
    return sorted((names[edge["from"]], names[edge["to"]], edge["lag"]) for edge in graph["edges"] if "group" not in names[edge["to"]])
