"""A caller waits for the reply of whichever responder takes its request.

Output:
    tea costs 4 EUR
    no price for gold
"""

import kontiki

QUEUE = "patterns.quotes"


def quote(request: kontiki.Message) -> str:
    product = request.body.decode()
    if product != "tea":
        raise kontiki.Reject(f"no price for {product}")
    return "4 EUR"


with kontiki.Client() as client:
    client.create_queue(QUEUE, exist_ok=True)
    with client.serve(QUEUE, quote):
        for product in ("tea", "gold"):
            try:
                print(product, "costs", client.request(QUEUE, product).body.decode())
            except kontiki.RequestFailedError as error:
                print(error)
