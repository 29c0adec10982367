"""Who may do what, according to docs/reference/security.md. It shares no code with a node."""

import re
from dataclasses import dataclass, field
from typing import NamedTuple

ADMINISTRATOR = "administrator"
# The tag without which the management API refuses every request.
MANAGEMENT = "management"
CERTIFIED = "CN="


class Resource(NamedTuple):
    kind: str
    name: str


QUEUE, TOPIC = Resource("queue", "jobs"), Resource("topic", "orders")
STORE, SUBJECT = Resource("topic", "_events"), Resource("subject", "invoice")
ACCESS, EVERYTHING = Resource("access", "*"), Resource("any", "*")
LOG_IN = "log-in"
# The right that each action needs. `publish` goes through the default exchange, and `send` not.
ACTIONS = {
    "send": ("write", QUEUE),
    "publish": ("write", QUEUE),
    "receive": ("read", QUEUE),
    "produce": ("write", TOPIC),
    "fetch": ("read", TOPIC),
    "append": ("write", STORE),
    "replay": ("read", STORE),
    "register": ("write", SUBJECT),
    "look-up": ("read", SUBJECT),
    "administer": ("alter", ACCESS),
}


class Login(NamedTuple):
    # One of file, password, access-key, token and certificate.
    kind: str
    name: str
    # The roles that a token lists.
    groups: tuple[str, ...] = ()

    def __str__(self) -> str:
        return " ".join([self.kind, self.name, *(f"+{it}" for it in self.groups)])


class Rule(NamedTuple):
    # One of allow and deny.
    effect: str
    # A user's name, role:NAME or everybody.
    who: str
    right: str
    resource: Resource
    # One of rule, acl (Kafka), policy (SQS) and file (`kontiki apply`).
    source: str = "rule"

    def covers(self, right: str, resource: Resource) -> bool:
        return self.right in (right, "all") and self.resource in (resource, EVERYTHING)


@dataclass
class User:
    roles: frozenset[str]
    # One of none, known and lost (in a restore).
    password: str = "none"
    is_local: bool = False
    is_disabled: bool = False
    has_key: bool = False
    # The patterns of its permission in the virtual host /, by right.
    patterns: dict[str, str] = field(default_factory=dict)


class Principal(NamedTuple):
    # The users whose rules and permissions allow it something.
    owners: frozenset[str]
    roles: frozenset[str]
    # The subjects whose denials apply to it.
    denied_as: frozenset[str]


@dataclass
class Model:
    # The names in the administrator file.
    file: frozenset[str]
    users: dict[str, User] = field(default_factory=dict)
    rules: set[Rule] = field(default_factory=set)

    def delete_user(self, name: str) -> None:
        del self.users[name]
        self.rules -= {it for it in self.rules if (it.effect, it.who) == ("allow", name)}

    def restore(self, file: frozenset[str]) -> None:
        """A backup has no secrets, and the new cluster has its own administrator file."""
        self.file = file
        for user in self.users.values():
            user.password, user.has_key = user.password.replace("known", "lost"), False

    def has_secret(self, login: Login) -> bool:
        """Whether the node accepts the login's password or key. Other logins have none."""
        user = self.users.get(login.name)
        return {
            "file": login.name in self.file,
            "password": bool(user and user.password == "known" and login.name not in self.file),
            "access-key": bool(user and user.has_key),
        }.get(login.kind, True)

    def roles_of(self, *names: str) -> frozenset[str]:
        return frozenset(role for it in names if it in self.users for role in self.users[it].roles)

    def acting_as(self, login: Login, *owners: str) -> Principal:
        """A login is denied whatever its name is denied, whether or not it owns the name."""
        names = {login.name, *owners}
        if login.kind == "certificate":
            names.add(CERTIFIED + login.name)
        roles = self.roles_of(*owners) | set(login.groups)
        withheld = {f"role:{it}" for it in self.roles_of(*names.difference(owners))}
        denied_as = {"everybody", *names, *withheld, *(f"role:{it}" for it in roles)}
        # If a rule denies a role that is withheld, the denials of all roles apply.
        rules = [it for it in self.rules if it.source != "policy"]
        if any(it.effect == "deny" and it.who in withheld for it in rules):
            denied_as |= {it.who for it in self.rules if it.who.startswith("role:")}
        return Principal(frozenset(owners), roles, frozenset(denied_as))

    def principal(self, login: Login) -> Principal | None:
        """Returns None if the login is refused."""
        name, user = login.name, self.users.get(login.name)
        if not self.has_secret(login):
            return None
        if login.kind == "file":
            return Principal(frozenset(), frozenset([ADMINISTRATOR]), frozenset())
        if user and user.is_disabled:
            return None
        if login.kind == "certificate":
            return self.certified(login)
        is_taken = name in self.file or name.startswith(CERTIFIED) or bool(user and user.is_local)
        if login.kind == "token" and is_taken:
            return self.acting_as(login)
        return self.acting_as(login, name)

    def certified(self, login: Login) -> Principal | None:
        name, own = login.name, CERTIFIED + login.name
        if own in self.users and self.users[own].is_disabled:
            return None
        is_taken = (
            name in self.file
            or (name in self.users and self.users[name].password != "none")
            or self.has_right(self.acting_as(login, name), "alter", ACCESS)
        )
        if not is_taken:
            return self.acting_as(login, name, own)
        is_granted = any((it.effect, it.who) == ("allow", own) for it in self.rules)
        return self.acting_as(login, own) if is_granted or own in self.users else None

    def denials(self, principal: Principal) -> list[Rule]:
        """No rule restricts an administrator, but a queue's policy does."""
        found = [it for it in self.rules if it.effect == "deny" and it.who in principal.denied_as]
        return [it for it in found if it.source == "policy" or ADMINISTRATOR not in principal.roles]

    def is_permitted(self, principal: Principal, right: str, name: str) -> bool:
        users = [self.users[it] for it in principal.owners if it in self.users]
        patterns = filter(None, (it.patterns.get(right) for it in users))
        return any(re.search(it, name) for it in patterns)

    def has_right(self, principal: Principal, right: str, resource: Resource) -> bool:
        if any(it.covers(right, resource) for it in self.denials(principal)):
            return False
        subjects = {"everybody", *principal.owners, *(f"role:{it}" for it in principal.roles)}
        rules = [it for it in self.rules if it.effect == "allow" and it.who in subjects]
        by_role = {"read": {"reader", "writer"}, "write": {"writer"}}.get(right, set())
        is_hosted = resource.kind in ("queue", "topic")
        return (
            bool(principal.roles & {ADMINISTRATOR, *by_role})
            or any(it.covers(right, resource) for it in rules)
            or (is_hosted and self.is_permitted(principal, right, resource.name))
        )

    def has_default_exchange(self, principal: Principal, resource: Resource) -> bool:
        """It reaches every queue and stream, unless a rule denies one or a policy this one."""
        is_denied = any(
            it.covers("write", end)
            for it in self.denials(principal)
            for end in ([resource] if it.source == "policy" else [QUEUE, TOPIC, STORE])
        )
        return not is_denied and self.is_permitted(principal, "write", "amq.default")

    def may(self, login: Login, protocol: str, action: str) -> bool:
        principal = self.principal(login)
        if principal is None or action == LOG_IN:
            return principal is not None
        if protocol == "management" and not principal.roles & {ADMINISTRATOR, MANAGEMENT}:
            return False
        right, resource = ACTIONS[action]
        # The check says whether the client can write in any way.
        is_routed = action == "publish" or (protocol == "check" and right == "write")
        if is_routed and resource != SUBJECT and self.has_default_exchange(principal, resource):
            return True
        return self.has_right(principal, right, resource)
