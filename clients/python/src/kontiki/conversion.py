"""Reads in another version or format. The node converts the values; stored bytes never change."""

from dataclasses import KW_ONLY, dataclass
from urllib.parse import quote

from kontiki.errors import InvalidError

Metadata = tuple[tuple[str, str], ...]


@dataclass(frozen=True)
class Conversion:
    """The form in which a reader wants its values. Pass it as `convert`.

    A worker fails the delivery of a value that cannot be converted. Other reads return it
    unchanged, with the reason in `convert_error`.

    Attributes:
        subject: The subject whose converters apply.
        version: The label of the version to convert to, such as "2.0". The result is plain JSON.
        decode: Return keys and values in Confluent's wire format as plain JSON.
    """

    subject: str = ""
    version: str = ""
    _: KW_ONLY
    decode: bool = False

    def __post_init__(self) -> None:
        if not isinstance(self.version, str):
            raise InvalidError(f'version is {self.version!r}, expected a label such as "2.0"')
        if bool(self.subject) != bool(self.version) or not (self.subject or self.decode):
            raise InvalidError("a conversion needs both a subject and a version, or decode=True")

    @property
    def metadata(self) -> Metadata:
        """The request metadata that asks for this conversion, for `Connection.call`."""
        entries = (
            ("kontiki-convert-subject", quote(self.subject, safe="")),
            ("kontiki-convert-version", quote(self.version, safe="")),
            ("kontiki-decode", "json" if self.decode else ""),
        )
        return tuple(entry for entry in entries if entry[1])


def metadata_of(convert: Conversion | None) -> Metadata:
    return () if convert is None else convert.metadata
