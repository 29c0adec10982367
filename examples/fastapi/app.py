"""Accepts orders over HTTP, ships them in the background, and streams their progress."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated
from uuid import UUID

from fastapi import Depends, FastAPI, HTTPException, Request
from fastapi.responses import StreamingResponse
from pydantic import BaseModel, Field

import kontiki

QUEUE = "shop.shipments"


class Order(BaseModel):
    item: str = Field(max_length=200)
    quantity: int = Field(gt=0)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Runs once in each server process. At shutdown, the worker finishes its messages."""

    async def ship(message: kontiki.Message) -> None:
        shipped = kontiki.NewEvent(message.body.decode(), "Shipped", "{}")
        await client.unit().append(shipped).acknowledge(message).commit()

    async with kontiki.AsyncClient() as client:
        await client.create_queue(QUEUE, exist_ok=True)
        app.state.client = client
        async with client.worker(QUEUE, ship, concurrency=16):
            yield


async def get_client(request: Request) -> kontiki.AsyncClient:
    client: kontiki.AsyncClient = request.app.state.client
    return client


Client = Annotated[kontiki.AsyncClient, Depends(get_client)]
app = FastAPI(lifespan=lifespan)


@app.put("/orders/{id}", status_code=202)
async def place(id: UUID, order: Order, client: Client) -> Order:
    """Stores the order and its shipping job together, or neither."""
    stream = f"shop-{id}"
    placed = kontiki.NewEvent(stream, "Placed", order.model_dump_json())
    try:
        await (
            client.unit().append(placed, expect={stream: "no-stream"}).send(QUEUE, stream).commit()
        )
    except kontiki.AppendConflictError:
        raise HTTPException(409, "the order exists") from None
    return order


@app.get("/orders/{id}/events")
async def follow(id: UUID, client: Client) -> StreamingResponse:
    """Streams server-sent events until the order is shipped or the caller disconnects."""
    store, stream = client.events(), f"shop-{id}"
    if not (await store.describe_stream(stream)).count:
        raise HTTPException(404, "the order does not exist")

    async def lines() -> AsyncIterator[str]:
        async with store.subscribe(stream) as events:
            async for event in events:
                yield f"event: {event.type}\ndata: {event.data.decode()}\n\n"
                if event.type == "Shipped":
                    return

    return StreamingResponse(lines(), media_type="text/event-stream")
