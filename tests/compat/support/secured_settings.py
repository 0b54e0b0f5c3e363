"""Settings that give the registry passwords or TLS, and the broker a listener with SASL."""


MODULE = "org.eclipse.jetty.security.jaas.spi.PropertyFileLoginModule"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
USERS = """# Jetty has encoded the password of bob.
alice: alice-secret,developer
bob = OBF:1vfx1v2h1v1r1hl51vv11vu91ho51v2n1v1x1vgx, guest
"""


def prefixed(settings):
    return [f"schema.registry.{key}={value}" for key, value in settings.items()]


def login(folder, module=MODULE, users=USERS, roles="admin,developer"):
    (folder / "passwords").write_text(users)
    (folder / "jaas.conf").write_text(f'Registry {{ {module} required file="{folder}/passwords"; }};')
    settings = {"authentication.method": "BASIC", "authentication.realm": "Registry", "authentication.roles": roles}
    return [f"java.security.auth.login.config={folder}/jaas.conf", *prefixed(settings)]


def https(certificate, store_type="PEM"):
    return prefixed({"listeners": "https://127.0.0.1:0", **certificate.keystore(store_type)})


def sasl_listener(port):
    return [f"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            f'listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_node="node-secret" user_alice="alice-secret";']
