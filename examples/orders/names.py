"""The names of the example's resources in the cluster."""

STORE = "shop.events"
READ_MODEL = "shop.orders"
NEW_ORDERS_FEED = "shop.new-orders"

ORDER_COMMANDS = "shop.order-commands"
ORDER_QUERIES = "shop.order-queries"
PAYMENT_COMMANDS = "shop.payment-commands"
CHECKOUT_INBOX = "shop.checkout-inbox"
CHECKOUT_TIMEOUTS = "shop.checkout-timeouts"
DEAD_LETTERS = "shop.dead-letters"
