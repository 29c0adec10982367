"""Users, roles and rules. Rows that need a stored secret begin with `secret.`."""

from contextlib import closing

import _amqp
import _kafka
import kafka
from _cluster import Cluster
from _rows import Rows, flatten


def read_users(cluster: Cluster) -> Rows:
    users = cluster.json("user list")["users"]
    secrets = {
        user["user"]: {name: user.pop(name) for name in ("has_password", "access_keys")}
        for user in users
    }
    yield from flatten("secret.users", secrets)
    yield from flatten("users", users)
    yield from flatten("rules", cluster.json("rule list")["rules"])
    # A later release may have more built-in roles.
    roles = cluster.json("role list")["roles"]
    yield from flatten("roles", [role for role in roles if "crew" in str(role)])


def use_logins(cluster: Cluster) -> Rows:
    if cluster.is_restored:
        return
    for user, command in [
        ("ann", "user whoami"),
        ("locked", "user whoami"),
        ("former", "user whoami"),
        ("ann", "queue send jobs more"),
        ("ann", "queue send dead more"),
        ("ann", "queue peek ordered"),
        ("ann", "queue peek prio"),
    ]:
        is_allowed = cluster.run(*command.split(), env={"KONTIKI_USER": user}).returncode == 0
        yield from flatten(f"secret.may.{user}.{command}", is_allowed)
    for mechanism in "SCRAM-SHA-256", "SCRAM-SHA-512":
        options = _kafka.options(cluster, "ann", mechanism)
        with closing(kafka.KafkaConsumer(**options)) as consumer:
            yield from flatten(f"secret.{mechanism}", "events" in consumer.topics())
    with _amqp.open_channel(cluster, "clerk") as channel:
        declared = channel.queue_declare("parcels", passive=True)
        yield from flatten("secret.amqp", declared.method.queue)
