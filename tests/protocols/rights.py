"""Checks the table of rights on every protocol, with every kind of login.

Real clients and the node's own permission check must agree with rights.txt, and then with the model
in _rights_model.py during a generated sequence of changes, imports and restores. It starts nodes of
its own. `--seed` and `--rounds` select another sequence; a failure prints its steps.
"""

import argparse
import json
import random
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import grpc
from _rights_clients import (
    HTTP,
    OPERATOR,
    PASSWORDS,
    PROTOCOLS,
    ROLE,
    TIMEOUT_S,
    Clients,
    Credentials,
)
from _rights_model import (
    ACCESS,
    ACTIONS,
    ADMINISTRATOR,
    CERTIFIED,
    EVERYTHING,
    LOG_IN,
    MANAGEMENT,
    QUEUE,
    STORE,
    SUBJECT,
    TOPIC,
    Login,
    Model,
    Rule,
    User,
)
from confluent_kafka import admin
from harness import Failure, ServerCluster

# Few names, so that they are reused. An import skips `guest`, and a file lists `root`.
NAMES = "ann", "guest", OPERATOR.name
ROLES = ROLE, MANAGEMENT, "reader", "writer", ADMINISTRATOR
PATTERNS = "", ".*", f"^{QUEUE.name}$", r"^amq\.default$"
# It sets queue policies, which needs an access key.
KEEPER = Login("access-key", "keeper")
# A node throttles a name after five wrong passwords, even if the next one is right.
WRONG_SECRETS_MAX = 3
# After each step, all cells of gRPC are tried, and this many of the check and of other protocols.
CHECKS, OTHERS = 30, 6
# Each round of a sequence takes these steps, in a random order.
ROUND = (
    *("create", "create", "certify", "import", "import-guest", "delete", "delete", "restore"),
    *("password", "key", "origin", "roles", "disable", "disable", "permit", "permit-any"),
    *("rule", "rule", "rule", "acl", "policy", "apply", "revoke", "revoke"),
)
# A change takes a moment to reach the node's cache of logins.
PATIENCE_S = 10

# A login, a protocol and an action.
Cell = tuple[Login, str, str]


class World:
    """A node and its model. Each change is made to both, or refused by both."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder, self.stack = folder, stack
        self.credentials = Credentials(folder)
        self.model = Model(frozenset([OPERATOR.name]))
        self.rule_ids: dict[Rule, int] = {}
        self.start()
        self.cluster.command("queue", "create", QUEUE.name)
        self.cluster.command("topic", "create", TOPIC.name)
        for role in ROLE, MANAGEMENT:
            self.clients.administer("CreateRole", name=role)
        for protocol, action in (
            ("grpc", "produce"),
            ("kurrentdb", "append"),
            ("registry", "register"),
        ):
            assert self.clients.may(OPERATOR, protocol, action)
        self.create(KEEPER.name, False, [ADMINISTRATOR])

    def start(self) -> None:
        self.stack.close()
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        file = folder / "administrators"
        file.touch(0o600)
        file.write_text("".join(f"{it}:{PASSWORDS['file']}\n" for it in self.model.file))
        access = "enabled=true", "password_iterations=4096", f"administrator_file={file}"
        settings = *self.credentials.settings(), *(f"access.{it}" for it in access)
        self.cluster = self.stack.enter_context(ServerCluster(folder, *settings, nodes=1))
        self.cluster.login = {
            "KONTIKI_TLS_CA": self.credentials.authority,
            "KONTIKI_USER": OPERATOR.name,
            "KONTIKI_PASSWORD": PASSWORDS["file"],
        }
        self.cluster.command("cluster", "health", "--wait=120s")
        self.clients = self.stack.enter_context(closing(Clients(self.cluster, self.credentials)))
        self.wrong_secrets: Counter[Login] = Counter()

    def call(self, is_valid: bool, method: str, **fields: Any) -> bool:
        """Makes a change, which the node must refuse unless `is_valid`."""
        try:
            self.clients.administer(method, **fields)
        except grpc.RpcError as error:
            assert not is_valid, error
        else:
            assert is_valid, f"{method} {fields} was not refused"
        return is_valid

    def create(self, name: str, has_password: bool, roles: list[str]) -> None:
        is_new = name not in self.model.users and name not in self.model.file
        password = PASSWORDS["password"] if has_password else ""
        if self.call(is_new, "CreateUser", name=name, password=password, roles=roles):
            state = "known" if has_password else "none"
            self.model.users[name] = User(frozenset(roles), state, is_local=has_password)

    def delete(self, name: str) -> None:
        self.clients.administer("DeleteUser", name=name)
        self.model.delete_user(name)

    def set_password(self, name: str) -> None:
        self.clients.administer("AlterUser", name=name, password=PASSWORDS["password"])
        self.model.users[name].password, self.model.users[name].is_local = "known", True

    def set_roles(self, name: str, roles: list[str]) -> None:
        self.clients.administer("AlterUser", name=name, roles={"names": roles})
        self.model.users[name].roles = frozenset(roles)

    def toggle_disabled(self, name: str) -> None:
        user = self.model.users[name]
        user.is_disabled = not user.is_disabled
        self.clients.administer("AlterUser", name=name, disabled=user.is_disabled)

    def toggle_origin(self, name: str) -> None:
        user = self.model.users[name]
        origin = "USER_ORIGIN_EXTERNAL" if user.is_local else "USER_ORIGIN_LOCAL"
        is_valid = user.password != "known" and not user.has_key
        if self.call(is_valid, "SetUserOrigin", name=name, origin=origin):
            user.is_local, user.password = not user.is_local, "none"

    def toggle_key(self, name: str) -> None:
        user, keys = self.model.users[name], self.credentials.keys
        user.has_key, user.is_local = not user.has_key, True
        if user.has_key:
            key = self.clients.administer("CreateAccessKey", user=name)
            keys[name] = key.id, key.secret
        else:
            self.clients.administer("DeleteAccessKey", user=name, id=keys[name][0])

    def permit(self, name: str, write: str, read: str) -> None:
        body = {"configure": "", "write": write, "read": read}
        path = f"/api/permissions/%2F/{name}"
        response = self.clients.http(OPERATOR, "management", path, body, "PUT")
        # For an administrator of the file, it succeeds and stores nothing.
        assert (response[0] < 300) == (name in {*self.model.users, *self.model.file}), response
        if name in self.model.users:
            self.model.users[name].patterns = body

    def import_user(self, name: str, is_default: bool, roles: list[str], pattern: str) -> None:
        """Imports RabbitMQ's definitions. `is_default`: the user's password is its name."""
        password = name if is_default else PASSWORDS["password"]
        patterns = {"configure": "", "write": pattern, "read": pattern}
        body = {
            "users": [{"name": name, "password": password, "tags": roles}],
            "permissions": [{"user": name, "vhost": "/", **patterns}],
        }
        response = self.clients.http(OPERATOR, "management", "/api/definitions", body)
        assert response[0] < 300, response
        if is_default or name in self.model.file:
            return
        user = self.model.users.setdefault(name, User(frozenset()))
        user.roles, user.patterns = frozenset(roles), patterns
        user.password, user.is_local = "known", True

    def toggle_rule(self, rule: Rule) -> None:
        """Adds a rule, an ACL or a statement of a policy, or deletes it if it exists."""
        if rule._replace(source="file") in self.model.rules and rule.source == "rule":
            return
        self.model.rules ^= {rule}
        is_added = rule in self.model.rules
        if rule.source == "acl":
            self.change_acl(rule, is_added)
        elif rule.source == "policy":
            self.write_policy()
        elif is_added:
            words = "rule", rule.effect, rule.who, rule.right, *rule.resource, "--output=json"
            self.rule_ids[rule] = json.loads(self.cluster.command(*words))["rule"]
        else:
            self.clients.administer("DeleteRule", rule_id=self.rule_ids[rule])

    def change_acl(self, rule: Rule, is_added: bool) -> None:
        # The library's types do not export these classes.
        kafka: Any = admin
        fields = (
            *(kafka.ResourceType.TOPIC, TOPIC.name, kafka.ResourcePatternType.LITERAL),
            *(f"User:{rule.who}", "*", rule.right, rule.effect),
        )
        client = kafka.AdminClient(self.clients.kafka_config(OPERATOR))
        if is_added:
            futures = client.create_acls([kafka.AclBinding(*fields)])
        else:
            futures = client.delete_acls([kafka.AclBindingFilter(*fields)])
        for it in futures.values():
            it.result(TIMEOUT_S)

    def write_policy(self) -> None:
        if not self.model.has_secret(KEEPER):
            self.toggle_key(KEEPER.name)
        statements = [
            {
                "Effect": "Deny",
                "Principal": {"AWS": "arn:aws:iam::000000000000:" + who.replace(":", "/")},
                "Action": "sqs:SendMessage" if it.right == "write" else "sqs:ReceiveMessage",
                "Resource": "*",
            }
            for it in sorted(self.model.rules)
            if it.source == "policy"
            for who in [it.who if ":" in it.who else f"user:{it.who}"]
        ]
        policy = json.dumps({"Statement": statements}) if statements else ""
        self.clients.call_sqs(KEEPER, "set_queue_attributes", Attributes={"Policy": policy})

    def apply(self, rules: list[Rule]) -> None:
        """Applies the next version of a file, which withdraws the rules of the previous one."""
        rules = sorted({it._replace(source="file") for it in set(rules) - self.model.rules})
        text = 'owner = "file"\n[[role]]\nname = "unused"\n'
        for effect, who, right, (kind, name), _ in rules:
            text += f'[[rule]]\nwho = "{who}"\n{effect} = ["{right}"]\n'
            text += f'kind = "{kind}"\nname = "{name}"\n'
        self.cluster.command("apply", "-", data=text)
        self.model.rules = {it for it in self.model.rules if it.source != "file"}.union(rules)

    def restore(self, administrators: list[str]) -> None:
        backups = tempfile.mkdtemp(dir=self.folder)
        self.cluster.command("backup", "create", backups)
        self.model.restore(frozenset([OPERATOR.name, *administrators]))
        self.start()
        self.cluster.command("backup", "restore", backups)

    def cells(self, login: Login) -> list[Cell]:
        """Returns the cells of a login that can be tried now."""
        if not self.model.has_secret(login):
            self.wrong_secrets[login] += 1
            is_spent = self.wrong_secrets[login] > WRONG_SECRETS_MAX
            tried = [] if is_spent or login.kind == "file" else [(login, "grpc", LOG_IN)]
            # The check takes a password for that of the file, if the file has the name.
            is_file = login.kind == "file" or login.name in self.model.file
            return tried if is_file else [*tried, (login, "check", "receive")]
        del self.wrong_secrets[login]
        # SQS has only access keys, and the HTTP ports do not ask for certificates.
        unusable = {"access-key": (), "certificate": ("sqs", *HTTP)}.get(login.kind, ("sqs",))
        usable = [it for it in PROTOCOLS if it not in unusable]
        return [(login, protocol, action) for protocol in usable for action in PROTOCOLS[protocol]]

    def verify(self, cells: list[Cell]) -> None:
        """Compares the node with the model."""
        deadline = time.monotonic() + PATIENCE_S
        with ThreadPoolExecutor(8) as pool:
            while cells:
                is_last = time.monotonic() > deadline
                found = list(pool.map(lambda it: self.clients.may(*it), cells))
                cells = [
                    it for it, may in zip(cells, found, strict=True) if may != self.model.may(*it)
                ]
                if cells and is_last:
                    verbs = {True: "is wrongly denied", False: "may wrongly"}
                    lines = (f"{a} {verbs[self.model.may(a, b, c)]} {c} ({b})" for a, b, c in cells)
                    raise Failure("\n".join([str(self.model), *lines]))


def check_table(world: World) -> None:
    """Tries every cell of rights.txt, whose first lines describe these users."""
    world.create("ann", True, ["reader", MANAGEMENT])
    world.create("app", False, [ROLE])
    world.create("boss", True, [ADMINISTRATOR])
    world.create("rabbit", True, [MANAGEMENT])
    world.create("CN=ops", False, [ADMINISTRATOR])
    world.toggle_key("app")
    world.permit("rabbit", r"^amq\.default$", "")
    for rule in (
        Rule("allow", f"role:{ROLE}", "write", EVERYTHING),
        Rule("allow", "ann", "write", QUEUE),
        Rule("deny", "ann", "write", TOPIC),
        Rule("allow", "CN=app", "read", TOPIC, "acl"),
    ):
        world.toggle_rule(rule)
    lines = Path(__file__).with_suffix(".txt").read_text().splitlines()
    cells = []
    for row, _, actions in (it.partition(":") for it in lines if not it.startswith("#")):
        kind, name, *groups = row.split()
        login = Login(kind, name, tuple(it.strip("+") for it in groups))
        modelled = {it for it in (LOG_IN, *ACTIONS) if world.model.may(login, "any", it)}
        assert modelled == set(actions.split()), f"the model allows {row}: {modelled}"
        cells += world.cells(login)
    world.verify(cells)
    for name in "app", "boss", "rabbit", "CN=ops":
        world.delete(name)
    world.toggle_rule(Rule("allow", "CN=app", "read", TOPIC, "acl"))


def draw_rule(draw: random.Random, source: str) -> Rule:
    effect, right = draw.choice(["allow", "allow", "deny"]), draw.choice(["read", "write"])
    user, role = draw.choice(NAMES), f"role:{ROLE}"
    certified = CERTIFIED + user
    if source == "acl":
        return Rule(effect, draw.choice([user, certified]), right, TOPIC, source)
    if source == "policy":
        return Rule("deny", draw.choice([user, role]), right, QUEUE, source)
    resource = draw.choice([QUEUE, TOPIC, STORE, SUBJECT, EVERYTHING, ACCESS])
    right = "alter" if resource == ACCESS else draw.choice([right, right, "all"])
    who = draw.choice([user, user, user, certified, role, role, "everybody"])
    return Rule(effect, who, right, resource)


def draw_steps(draw: random.Random, world: World) -> dict[str, tuple[Any, ...]]:
    """Returns a change and its arguments for each kind of step that is possible now."""
    model, roles = world.model, draw.sample(ROLES, draw.choice([0, 1, 1, 2]))
    name, write, read = draw.choice(NAMES), draw.choice(PATTERNS), draw.choice(PATTERNS)
    free = [it for it in NAMES if it not in {*model.users, *model.file}]
    steps: dict[str, tuple[Any, ...]] = {
        "create": (world.create, draw.choice(free or NAMES), draw.random() < 0.5, roles),
        "certify": (world.create, CERTIFIED + name, False, roles),
        "permit-any": (world.permit, name, write, read),
        "import": (world.import_user, name, False, roles, write),
        "import-guest": (world.import_user, "guest", True, roles, ".*"),
        "apply": (world.apply, [draw_rule(draw, "rule") for _ in range(draw.randrange(3))]),
        "restore": (world.restore, draw.sample(NAMES[:-1], draw.randrange(2))),
        **{it: (world.toggle_rule, draw_rule(draw, it)) for it in ("rule", "acl", "policy")},
    }
    if rules := sorted(it for it in model.rules if it.source != "file"):
        steps["revoke"] = world.toggle_rule, draw.choice(rules)
    if users := sorted(model.users.keys() - {KEEPER.name}):
        user = draw.choice(users)
        disabled = [it for it in users if model.users[it].is_disabled]
        steps["delete"] = world.delete, user
        steps["roles"] = world.set_roles, user, roles
        steps["permit"] = world.permit, user, write, read
        steps["disable"] = world.toggle_disabled, draw.choice(disabled or users)
    if plain := [it for it in users if not it.startswith(CERTIFIED)]:
        user = draw.choice(plain)
        steps["password"] = world.set_password, user
        steps["origin"] = world.toggle_origin, user
        steps["key"] = world.toggle_key, user
    return steps


def check_sequence(world: World, seed: int, rounds: int) -> None:
    draw = random.Random(seed)
    kinds = "file", "password", "access-key", "token", "certificate"
    for wanted in [it for _ in range(rounds) for it in draw.sample(ROUND, len(ROUND))]:
        steps = draw_steps(draw, world)
        change, *arguments = steps.get(wanted, steps["create"])
        print(f"seed {seed}: {change.__name__} {arguments}", flush=True)
        change(*arguments)
        logins = [Login(kind, name) for name in NAMES for kind in kinds]
        logins.append(Login("token", draw.choice(NAMES), (draw.choice(ROLES),)))
        logins.append(Login("token", CERTIFIED + draw.choice(NAMES)))
        cells = [cell for it in logins if it != OPERATOR for cell in world.cells(it)]
        draw.shuffle(cells)
        native, checks = ([it for it in cells if it[1] == name] for name in ("grpc", "check"))
        # Refused logins are many, and all alike.
        others = [it for it in cells if it[1] not in ("grpc", "check")]
        others.sort(key=lambda it: world.model.principal(it[0]) is None)
        world.verify(others[:OTHERS] + native + checks[:CHECKS])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=2)
    # scripts/examples also passes the addresses of its own cluster.
    options, _ = parser.parse_known_args()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        world = World(Path(folder), stack)
        check_table(world)
        check_sequence(world, options.seed, options.rounds)


main()
