"""Ids and keys that are not UTF-8 are refused, because decoding could make two of them equal."""

from dataclasses import dataclass
from unittest.mock import MagicMock

import pytest

import kontiki
from kontiki import cqrs


@dataclass
class Start:
    id: str


class ByField(cqrs.Saga):
    category = "transfer"
    events = ()
    inputs = (Start,)

    def react(self, input):
        pass

    def apply(self, event):
        pass


class ByKey(ByField):
    @classmethod
    def id_for(cls, input, key):
        return key


def selected_saga(kind, key, headers=(("type", b"Start"),)):
    repository = MagicMock(kind=kind)
    repository.load.return_value = MagicMock(react=lambda _: None, _unsaved=[], _outbox=[])
    message = kontiki.Message("in", "1", "receipt", b'{"id": "7"}', key, headers, 0, 1, 0, "", 0)
    cqrs.SagaRunner(repository, inbox="in", timeouts="timeouts").handle(message)
    return repository.load.call_args.args[0]


def test_a_binary_key_is_rejected_only_if_it_selects_the_saga():
    assert selected_saga(ByKey, "é\ufffd".encode()) == "é\ufffd"
    assert selected_saga(ByField, b"a\xff") == "7"
    with pytest.raises(kontiki.Reject, match="key is not UTF-8"):
        selected_saga(ByKey, b"a\xff")


def test_a_timeout_with_a_binary_saga_id_is_rejected():
    with pytest.raises(kontiki.Reject, match="saga-id is not UTF-8"):
        selected_saga(ByField, None, (("saga-id", b"\xff"), ("saga-timeout", b"reply")))


def test_a_read_model_does_not_list_an_altered_key():
    client = MagicMock()
    client.lookups().list.return_value = [kontiki.Record("model", 0, 0, b"\xff", b"1", (), 0)]
    with pytest.raises(kontiki.InvalidError, match="key is not UTF-8"):
        list(cqrs.ReadModel(client, "model").list("", int))
