"""Decodes the text files that users pass to the client."""

import codecs


def decode(data: bytes, errors: str = "strict") -> str:
    """Decodes UTF-8, or UTF-16 with a byte-order mark, as Windows tools write it.

    The mark is removed. Raises `UnicodeDecodeError` for other input, unless `errors` allows it.
    """
    # No codec of the standard library accepts both encodings.
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig", errors)
