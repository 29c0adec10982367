"""Users, roles and rules, and the check that no procedure changes who may do what."""

import contextlib
import itertools
import zlib
from collections.abc import Sequence
from typing import Any

from checks import require
from drill_logins import (
    ACTIONS,
    ADMINISTRATOR,
    HOSTED,
    LOG_IN,
    OPEN,
    PASSWORD,
    PODS,
    QUEUES,
    SECRET,
    Login,
    Table,
)
from drill_world import Drill, Site, procedure
from plan import Arguments, Draw

import kontiki
from kontiki.v1 import access_pb2

LINK = "standby-link"
ROLES = "crew", "external", f"{PODS}:shop"
# The roles of each user.
USERS = {
    "ops": ["administrator"],
    "payroll": ["crew"],
    "auditor": ["reader", "external"],
    "former": ["administrator"],
    "robot": ["writer"],
    "device": ["reader"],
    "ann": ["administrator"],
    "bob": ["crew"],
    f"{PODS}:worker": ["reader"],
}
# The subject, the effect, the right and the queues.
RULES = (
    ("role:crew", "allow", "browse", "rights.*"),
    ("role:crew", "allow", "write", OPEN),
    ("role:external", "deny", "read", SECRET),
    (f"role:{PODS}:shop", "allow", "write", OPEN),
    ("user:auditor", "allow", "browse", SECRET),
    ("user:robot", "deny", "read", HOSTED),
    ("everybody", "allow", "browse", OPEN),
)
# The users with a permission in the virtual host.
HOSTED_USERS = "payroll", "bob"
NOBODY: frozenset[str] = frozenset()
EVERYTHING = frozenset(ACTIONS)
EVERYBODY = frozenset({LOG_IN, "browse-open"})
CREW = EVERYBODY | {"browse-secret", "send-open"}
READER = EVERYTHING - {"send-open", "administer"}
# The table that docs/reference/security.md defines for these users and rules.
FIRST_TABLE: Table = {
    Login("anonymous"): NOBODY,
    Login("file", ADMINISTRATOR): EVERYTHING,
    Login("password", "ops"): EVERYTHING,
    Login("password", "payroll"): CREW | {"browse-hosted"},
    Login("password", "auditor"): READER - {"browse-secret"},
    Login("password", "former"): NOBODY,
    Login("key", "payroll"): CREW | {"browse-hosted"},
    Login("key", "robot"): EVERYTHING - {"browse-hosted", "administer"},
    Login("certificate", "device"): READER,
    # A certificate reaches neither a user with a password nor an administrator.
    Login("certificate", "payroll"): NOBODY,
    Login("certificate", "ops"): NOBODY,
    Login("certificate", "ann"): NOBODY,
    # These users are made for tokens.
    Login("token", "ann"): EVERYTHING,
    Login("token", "bob"): CREW | {"browse-hosted"},
    Login("token", f"{PODS}:worker"): READER,
    # These accounts of a provider only have the name of a user with a password.
    Login("token", ADMINISTRATOR): EVERYBODY,
    Login("token", "ops"): EVERYBODY,
    Login("token", "payroll"): EVERYBODY,
    Login("token", "auditor", ("crew",)): CREW - {"browse-secret"},
    Login("token", "former"): NOBODY,
    Login("token", LINK): EVERYBODY,
    # These have no user.
    Login("token", "guest", ("crew",)): CREW,
    Login("token", "guest", "crew external"): EVERYBODY,
    Login("token", f"{PODS}:guest", ("shop", "administrator")): EVERYBODY | {"send-open"},
}
NUMBERS = itertools.count()


def administer(client: kontiki.Client, method: str, **fields: Any) -> Any:
    request, response = (getattr(access_pb2, method + it) for it in ("Request", "Response"))
    return client.connection.call(f"Access/{method}", request(**fields), response, idempotent=True)


def add_rule(
    client: kontiki.Client, subject: str, effect: str, right: str, name: str, kind: str = "queue"
) -> None:
    who, _, subject_name = subject.partition(":")
    rule: dict[str, Any] = {who: subject_name} if subject_name else {}
    rule |= {"deny": effect == "deny", "rights": [f"RIGHT_{right.upper()}"]}
    rule |= {"name": name.removesuffix("*"), "prefix": name.endswith("*")}
    administer(client, "AddRule", rule=rule | {"kind": f"THING_KIND_{kind.upper()}"})


def permit(site: Site, user: str, pattern: str = ".*") -> None:
    value = f'{{"configure": "", "write": "", "read": "{pattern}"}}'
    site.command("apply", "-", data='[[parameter]]\nkind = "vhost"\nvhost = "shop"\nvalue = "{}"')
    # Each permission has its own owner, whose file would otherwise withdraw the others.
    text = f'owner = "{zlib.crc32(user.encode())}"\n'
    text += f'[[parameter]]\nkind = "permission"\nvhost = "shop"\nname = "{user}"\n'
    site.command("apply", "-", data=f"{text}value = '{value}'\n")


def create_link_user(client: kontiki.Client) -> None:
    """Follows the standby guide. A restored cluster has the user, but not its password."""
    with contextlib.suppress(kontiki.ExistsError):
        administer(client, "CreateRole", name=LINK)
    for right, kind in ("alter", "access"), ("read", "cluster"), ("alter", "cluster"):
        add_rule(client, f"role:{LINK}", "allow", right, kind, kind)
    try:
        administer(client, "CreateUser", name=LINK, password=PASSWORD, roles=[LINK])
    except kontiki.ExistsError:
        administer(client, "AlterUser", name=LINK, password=PASSWORD)


def issue_secrets(drill: Drill, logins: list[Login]) -> None:
    for it in logins:
        if it.kind == "password":
            administer(drill.clients.native, "AlterUser", name=it.name, password=PASSWORD)
        elif it.kind == "key":
            key = administer(drill.clients.native, "CreateAccessKey", user=it.name)
            drill.credentials.keys[it.name] = key.id, key.secret


def await_changes(drill: Drill) -> None:
    """Waits until the node has dropped its cached logins, which it does after a change."""
    role = f"marker-{next(NUMBERS)}"
    login = Login("token", "marker", (role,))
    with drill.credentials.channel(drill.cluster) as channel:

        def has_role() -> bool:
            response = drill.credentials.start(channel, login, LOG_IN).result()
            return role in access_pb2.WhoAmIResponse.FromString(response).roles

        # This caches the login.
        require(not has_role(), "rights", "a token has a role that does not exist")
        administer(drill.clients.native, "CreateRole", name=role)
        drill.eventually(lambda: require(has_role(), "rights", "a new role has no effect"))


def check_rights(drill: Drill, site: Site, expected: Table, when: str) -> None:
    if not expected:
        return
    table = drill.credentials.probe(site, expected, drill.patience_s)
    for verb, more, less in ("gained", table, expected), ("lost", expected, table):
        rows = [f"{it} has {verb} {sorted(new)}" for it in table if (new := more[it] - less[it])]
        require(not rows, f"rights-{verb}", f"{when}, {'; '.join(rows)}")
    drill.reached["tables of rights"] += 1


def without_secrets(table: Table) -> Table:
    return {it: NOBODY if it.is_stored else row for it, row in table.items()}


def check_restored_rights(drill: Drill, site: Site, table: Table, when: str) -> None:
    """Compares a cluster with the table of its backup's time."""
    if drill.mutant == "users-lose-their-kind":
        with site.connect() as client:
            for it in administer(client, "ListUsers").users:
                if not it.disabled:
                    administer(client, "DeleteUser", name=it.name)
                    administer(client, "CreateUser", name=it.name, roles=it.roles)
    check_rights(drill, site, without_secrets(table), when)


def take_over_rights(drill: Drill, table: Table, reissues: bool) -> None:
    """Continues on a cluster that has received the users of `table` without their secrets."""
    check_restored_rights(drill, drill.cluster, table, "in the new cluster")
    drill.rights = table if reissues else without_secrets(table)
    if reissues and table:
        issue_secrets(drill, [it for it, row in table.items() if LOG_IN in row])
        await_changes(drill)
        check_rights(drill, drill.cluster, table, "with new passwords and keys")
        drill.reached["reissued credentials"] += 1


@procedure(0, lambda draw: {})
def grant_rights(drill: Drill) -> None:
    client = drill.clients.native
    for role in ROLES:
        administer(client, "CreateRole", name=role)
    for name, roles in USERS.items():
        password = PASSWORD if Login("password", name) in FIRST_TABLE else ""
        administer(client, "CreateUser", name=name, password=password, roles=roles)
    issue_secrets(drill, [it for it in FIRST_TABLE if it.kind == "key"])
    administer(client, "AlterUser", name="former", disabled=True)
    create_link_user(client)
    for rule in RULES:
        add_rule(client, *rule)
    for name in HOSTED_USERS:
        permit(drill.cluster, name)
    for queue in QUEUES:
        client.create_queue(queue)
    await_changes(drill)
    check_rights(drill, drill.cluster, FIRST_TABLE, "compared with the manual")
    drill.rights = FIRST_TABLE


Change = tuple[Any, ...]


def draw_change(draw: Draw) -> Change:
    user, all_roles = draw.one(*USERS), (*ROLES, "reader", "writer", "administrator")
    roles = draw.random.sample(all_roles, draw.one(0, 1, 1, 2))
    subject = draw.one(f"user:{user}", f"role:{draw.one(*ROLES)}", "everybody")
    right, queues = draw.one("read", "write", "all"), draw.one(*QUEUES, "rights.*", "*")
    # A colon rules out a password. A new one is never the one that the table's login tries.
    password = draw.one("", "another-password") if ":" not in user else ""
    return draw.one(
        *(("add rule", subject, it, right, queues) for it in ("allow", "deny")),
        ("delete rule", draw.random.randrange(100)),
        ("alter user", user, {"roles": {"names": roles}}),
        ("alter user", user, {"password": password} if password else {"disabled": True}),
        ("delete user", user),
        ("replace user", user, {"password": password, "roles": roles}),
        ("delete keys", draw.one("payroll", "robot")),
        ("permit", user, draw.one(".*", "")),
    )


def draw_changes(draw: Draw) -> Arguments:
    return {"items": [draw_change(draw) for _ in range(draw.one(1, 2, 4))]}


def apply_change(drill: Drill, kind: str, *arguments: Any) -> None:
    client, name = drill.clients.native, arguments[0]
    user = next((it for it in administer(client, "ListUsers").users if it.name == name), None)
    if kind == "add rule":
        add_rule(client, *arguments)
    elif kind == "delete rule":
        rules = [it for it in administer(client, "ListRules").rules if it.rule.role != LINK]
        if rules:
            administer(client, "DeleteRule", rule_id=rules[arguments[0] % len(rules)].rule_id)
    elif user and kind == "alter user":
        administer(client, "AlterUser", name=name, **arguments[1])
    elif user and kind in ("delete user", "replace user"):
        administer(client, "DeleteUser", name=name)
    elif user and kind == "delete keys":
        for key in user.access_keys:
            administer(client, "DeleteAccessKey", user=name, id=key.id)
    elif user and kind == "permit":
        permit(drill.cluster, *arguments)
    if kind == "replace user":
        administer(client, "CreateUser", name=name, **arguments[1])


@procedure(0, draw_changes)
def change_rights(drill: Drill, items: Sequence[Change]) -> None:
    """Changes users and rules, and adopts the table that results."""
    if drill.rights and items:
        for change in items:
            apply_change(drill, *change)
        await_changes(drill)
        before = drill.rights
        drill.rights = drill.credentials.probe(drill.cluster, before, drill.patience_s)
        drill.reached["changed rights"] += sum(len(before[it] ^ drill.rights[it]) for it in before)
