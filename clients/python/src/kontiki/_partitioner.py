"""Maps keys to partitions as Kafka's default partitioner does, like every Kontiki client."""

import struct

_MULTIPLIER = 0x5BD1E995
_SEED = 0x9747B28C
_MASK = 0xFFFFFFFF


def murmur2(key: bytes) -> int:
    """Returns the unsigned 32-bit MurmurHash2 with Kafka's seed and byte order."""
    words = len(key) // 4
    state = _SEED ^ len(key)
    for word in struct.unpack_from(f"<{words}I", key):
        mixed = word * _MULTIPLIER & _MASK
        mixed ^= mixed >> 24
        state = (state * _MULTIPLIER ^ mixed * _MULTIPLIER) & _MASK
    if tail := key[words * 4 :]:
        state = (state ^ int.from_bytes(tail, "little")) * _MULTIPLIER & _MASK
    state = (state ^ state >> 13) * _MULTIPLIER & _MASK
    return state ^ state >> 15


def partition_for_key(key: bytes, partitions: int) -> int:
    return (murmur2(key) & 0x7FFFFFFF) % partitions
