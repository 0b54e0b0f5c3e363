"""The options that give a job a Kafka user."""
from nodes import write_properties
from secured import jaas, password


def login(folder, user, text=None):
    secrets = write_properties(folder / "secrets.properties", {user: password(user)})
    module = jaas("PLAIN", username=user, password=text or f"${{file:{secrets}:{user}}}")
    properties = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": module}
    return "--job-config", write_properties(folder / "job.properties", properties)
