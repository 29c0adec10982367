import pytest

import kontiki


def test_a_message_follows_the_bindings(client, name):
    inner = f"{name}-inner"
    client.create_queue(name)
    client.create_exchange(name, "topic")
    client.create_exchange(inner, "headers")
    client.bind(route := kontiki.Binding(name, inner, "order.*", to="exchange"))
    client.bind(kontiki.Binding(inner, name, headers={"region": "eu"}, cel="body.total > 5"))
    assert client.describe_exchange(name) == kontiki.ExchangeInfo(name, "topic", None, 1)

    def publish(key="order.new", region="eu", total=9, **options):
        message = kontiki.OutgoingMessage(f'{{"total":{total}}}', headers={"region": region})
        return client.publish(name, key, message, **options)

    assert [publish("other"), publish(region="us"), publish(total=1), publish()] == [0, 0, 0, 1]
    assert client.receive(name, wait=60)[0].body == b'{"total":9}'
    client.unbind(route)
    with pytest.raises(kontiki.NotFoundError):
        publish(mandatory=True)
    client.delete_exchange(name)
    client.delete_exchange(name, missing_ok=True)
    with pytest.raises(kontiki.InvalidError, match="fanout"):
        client.create_exchange(name, "broadcast")


def test_a_publish_to_a_missing_queue_fails_and_so_does_its_unit(
    client: kontiki.Client, name: str
) -> None:
    client.create_queue(name)
    with pytest.raises(kontiki.NotFoundError, match="does not exist"):
        client.publish("", f"{name}-typo", "m")
    with pytest.raises(kontiki.NotFoundError, match="does not exist"):
        client.unit().send(name, "m").publish("", f"{name}-typo", "m").commit()
    assert not client.receive(name)
