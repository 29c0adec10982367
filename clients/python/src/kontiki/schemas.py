"""The schema registry: versions of schemas under subjects, and converters between versions."""

import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from google.protobuf.message import Message as Request

from kontiki._blocking import blocking
from kontiki._connection import BaseConnection, R
from kontiki._text import decode
from kontiki.errors import InvalidError, NotFoundError
from kontiki.v1 import schemas_pb2 as pb

Format = Literal["avro", "json", "protobuf"]
Version = int | Literal["latest"]

_FORMATS: dict[Format, pb.SchemaFormat.ValueType] = {
    "avro": pb.SCHEMA_FORMAT_AVRO,
    "json": pb.SCHEMA_FORMAT_JSON,
    "protobuf": pb.SCHEMA_FORMAT_PROTOBUF,
}
_FORMAT_NAMES = {number: name for name, number in _FORMATS.items()}
_SUFFIXES: dict[str, Format] = {".avsc": "avro", ".json": "json", ".proto": "protobuf"}
# The node's limit of 1 MiB, in UTF-16 with a byte-order mark.
_FILE_BYTES_MAX = (2 << 20) + 2


@dataclass(frozen=True)
class SchemaReference:
    """Resolves an Avro type name, a JSON `$ref` or a Protobuf import to a registered schema."""

    name: str
    subject: str
    version: Version = "latest"


@dataclass(frozen=True)
class Schema:
    """The definition of a schema. The format "json" is JSON Schema."""

    format: Format
    text: str
    references: Sequence[SchemaReference] = ()

    @classmethod
    def from_file(
        cls,
        path: str | os.PathLike[str],
        *,
        format: Format | None = None,
        references: Sequence[SchemaReference] = (),
    ) -> "Schema":
        """Reads a file in UTF-8, or in UTF-16 with a byte-order mark.

        The default `format` is that of the extension: .avsc, .json or .proto.
        """
        name = os.fspath(path)
        format = format or _SUFFIXES.get(Path(name).suffix.lower())
        if format is None:
            raise InvalidError(f"{name!r} does not end in .avsc, .json or .proto: give its format")
        try:
            with open(name, "rb") as file:
                data = file.read(_FILE_BYTES_MAX + 1)
        except OSError as error:
            raise InvalidError(f"failed to read {name!r}: {error.strerror}") from None
        if len(data) > _FILE_BYTES_MAX:
            raise InvalidError(f"{name!r} exceeds the limit of 1 MiB for a schema")
        try:
            text = decode(data)
        except UnicodeDecodeError as error:
            raise InvalidError(f"{name!r} is not UTF-8 text: {error}") from None
        return cls(format, text.replace("\r\n", "\n"), references)


@dataclass(frozen=True)
class SchemaVersion:
    """One version of a subject.

    Attributes:
        version: Its number in the subject, from 1.
        id: The schema's id, which is the same in every subject and is never reused.
        label: The name by which messages and converters refer to it, such as "2.0"; may be empty.
        deleted: Whether it is soft-deleted.
    """

    subject: str
    version: int
    id: int
    label: str
    deleted: bool


@dataclass(frozen=True)
class RegisteredSchema(SchemaVersion):
    """A version with its definition, and the ids of the schemas that refer to it."""

    schema: Schema
    referenced_by: tuple[int, ...]


@dataclass(frozen=True)
class SchemaInfo:
    """A schema, and the versions that have it, including soft-deleted ones."""

    schema: Schema
    versions: tuple[SchemaVersion, ...]


@dataclass(frozen=True)
class Converter:
    """A JSON Patch (RFC 6902) from the version with one label to that with another."""

    from_version: str
    to_version: str
    patch: str


@dataclass(frozen=True)
class SubjectInfo:
    """A subject's versions and converters, oldest first."""

    versions: tuple[SchemaVersion, ...]
    converters: tuple[Converter, ...]


@dataclass(frozen=True)
class SchemaConfig:
    """The settings that are in effect for a subject or for the registry."""

    compatibility: str
    mode: str


class AsyncSchemaRegistry:
    """`SchemaRegistry` for asyncio."""

    def __init__(self, connection: BaseConnection) -> None:
        self._connection = connection

    async def register(
        self,
        subject: str,
        schema: Schema,
        *,
        label: str = "",
        normalize: bool = False,
        id: int | None = None,
        version: int | None = None,
    ) -> SchemaVersion:
        """Adds a schema as the subject's next version, or returns the version that has it.

        Raises `IncompatibleSchemaError` if it violates the subject's compatibility level.

        Args:
            label: The version's label, unique in its subject.
            normalize: Store the schema in its normal form.
            id: The id to keep, in the mode IMPORT.
            version: The version to keep, in the mode IMPORT.
        """
        request = pb.RegisterSchemaRequest(
            subject=subject,
            schema=_encode_schema(schema),
            label=label,
            normalize=normalize,
            id=0 if id is None else _number("id", id),
            version=0 if version is None else _number("version", version),
        )
        response = await self._call("RegisterSchema", request, pb.RegisterSchemaResponse)
        return _decode_version(response.version)

    async def check(self, subject: str, schema: Schema, *, version: int | None = None) -> list[str]:
        """Returns the reasons why `register` would refuse a schema as incompatible, if any.

        Args:
            version: The only version to compare with. Default: those that the level requires.
        """
        number = 0 if version is None else _number("version", version)
        request = pb.CheckSchemaRequest(
            subject=subject, schema=_encode_schema(schema), version=number
        )
        return list(
            (await self._call("CheckSchema", request, pb.CheckSchemaResponse)).incompatibilities
        )

    async def lookup(
        self, subject: str, schema: Schema, *, normalize: bool = False, deleted: bool = False
    ) -> SchemaVersion:
        """Returns the version of a subject that has a schema, or raises `NotFoundError`."""
        request = pb.LookupSchemaRequest(
            subject=subject, schema=_encode_schema(schema), normalize=normalize, deleted=deleted
        )
        return _decode_version(
            (await self._call("LookupSchema", request, pb.LookupSchemaResponse)).version
        )

    async def get(
        self, subject: str, version: Version = "latest", *, deleted: bool = False
    ) -> RegisteredSchema:
        """Returns one version of a subject."""
        request = pb.GetSchemaVersionRequest(
            subject=subject, version=_selector(version), deleted=deleted
        )
        found = await self._call("GetSchemaVersion", request, pb.GetSchemaVersionResponse)
        v, schema = found.version, _decode_schema(found.schema)
        return RegisteredSchema(
            v.subject, v.version, v.id, v.label, v.deleted, schema, tuple(found.referenced_by)
        )

    async def get_by_id(self, id: int) -> SchemaInfo:
        """Returns the schema with an id."""
        request = pb.GetSchemaRequest(id=_number("id", id))
        found = await self._call("GetSchema", request, pb.GetSchemaResponse)
        return SchemaInfo(_decode_schema(found.schema), tuple(map(_decode_version, found.versions)))

    async def list_subjects(self, prefix: str = "", *, deleted: bool = False) -> list[str]:
        """Returns the subjects whose names start with `prefix`, in order."""
        request = pb.ListSubjectsRequest(prefix=prefix, deleted=deleted)
        subjects: list[str] = []
        while True:
            page = await self._call("ListSubjects", request, pb.ListSubjectsResponse)
            subjects += page.subjects
            if not (page.more and page.subjects):
                return subjects
            request.after = subjects[-1]

    async def describe(self, subject: str, *, deleted: bool = False) -> SubjectInfo:
        """Returns a subject's versions and converters."""
        request = pb.DescribeSubjectRequest(subject=subject, deleted=deleted)
        found = await self._call("DescribeSubject", request, pb.DescribeSubjectResponse)
        converters = (Converter(c.from_version, c.to_version, c.patch) for c in found.converters)
        return SubjectInfo(tuple(map(_decode_version, found.versions)), tuple(converters))

    async def delete(
        self, subject: str, version: Version | None = None, *, permanent: bool = False
    ) -> list[int]:
        """Soft-deletes one version or all, and returns their numbers. They stay readable by id.

        `permanent` removes versions that are already soft-deleted. An unknown outcome is not
        retried, because a repeat could delete other versions.
        """
        request = pb.DeleteSchemasRequest(
            subject=subject,
            version=None if version is None else _selector(version),
            permanent=permanent,
        )
        response = await self._call(
            "DeleteSchemas", request, pb.DeleteSchemasResponse, idempotent=False
        )
        return list(response.versions)

    async def config(self, subject: str = "") -> SchemaConfig:
        """Returns the settings of a subject, or else those of the registry."""
        request = pb.GetSchemaConfigRequest(subject=subject)
        config = await self._call("GetSchemaConfig", request, pb.SchemaConfig)
        return SchemaConfig(config.compatibility, config.mode)

    async def alter_config(
        self,
        subject: str = "",
        *,
        compatibility: str | None = None,
        mode: str | None = None,
        force: bool = False,
    ) -> SchemaConfig:
        """Changes the given settings of a subject, or else of the registry; "" resets one.

        Args:
            compatibility: NONE, BACKWARD, FORWARD or FULL; the last three also with _TRANSITIVE.
            mode: READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.
            force: Enter the mode IMPORT although schemas exist.
        """
        request = pb.AlterSchemaConfigRequest(
            subject=subject, compatibility=compatibility, mode=mode, force=force
        )
        config = await self._call("AlterSchemaConfig", request, pb.SchemaConfig)
        return SchemaConfig(config.compatibility, config.mode)

    async def set_converter(
        self,
        subject: str,
        from_version: str,
        to_version: str,
        patch: str | Sequence[Mapping[str, object]],
    ) -> None:
        """Adds or replaces the converter between two labels: a JSON Patch, as text or a list."""
        text = patch if isinstance(patch, str) else json.dumps(patch)
        converter = pb.Converter(from_version=from_version, to_version=to_version, patch=text)
        request = pb.SetConverterRequest(subject=subject, converter=converter)
        await self._call("SetConverter", request, pb.SetConverterResponse)

    async def delete_converter(
        self, subject: str, from_version: str, to_version: str, *, missing_ok: bool = False
    ) -> None:
        """Deletes the converter between two labels."""
        request = pb.DeleteConverterRequest(
            subject=subject, from_version=from_version, to_version=to_version
        )
        try:
            await self._call(
                "DeleteConverter", request, pb.DeleteConverterResponse, idempotent=missing_ok
            )
        except NotFoundError:
            if not missing_ok:
                raise

    async def _call(
        self, method: str, request: Request, response: type[R], *, idempotent: bool = True
    ) -> R:
        return await self._connection.call_async(
            f"Schemas/{method}", request, response, idempotent=idempotent
        )


class SchemaRegistry:
    """The cluster's schema registry, from `Client.schemas`. Thread-safe.

    With `deleted=True`, a read also finds soft-deleted versions.
    """

    def __init__(self, connection: BaseConnection) -> None:
        self._core = AsyncSchemaRegistry(connection)

    register = blocking(AsyncSchemaRegistry.register)
    check = blocking(AsyncSchemaRegistry.check)
    lookup = blocking(AsyncSchemaRegistry.lookup)
    get = blocking(AsyncSchemaRegistry.get)
    get_by_id = blocking(AsyncSchemaRegistry.get_by_id)
    list_subjects = blocking(AsyncSchemaRegistry.list_subjects)
    describe = blocking(AsyncSchemaRegistry.describe)
    delete = blocking(AsyncSchemaRegistry.delete)
    config = blocking(AsyncSchemaRegistry.config)
    alter_config = blocking(AsyncSchemaRegistry.alter_config)
    set_converter = blocking(AsyncSchemaRegistry.set_converter)
    delete_converter = blocking(AsyncSchemaRegistry.delete_converter)


def _number(name: str, value: int) -> int:
    # The API reads 0 as "the latest" or "none".
    if not isinstance(value, int) or not 0 < value < 2**32:
        raise InvalidError(f"{name} is {value!r}, expected a number from 1 to {2**32 - 1}")
    return value


def _selector(version: Version) -> int:
    return 0 if version == "latest" else _number("version", version)


def _encode_schema(schema: Schema) -> pb.Schema:
    if schema.format not in _FORMATS:
        raise InvalidError(f"format is {schema.format!r}, expected 'avro', 'json' or 'protobuf'")
    encoded = pb.Schema(format=_FORMATS[schema.format], text=schema.text)
    for r in schema.references:
        encoded.references.add(name=r.name, subject=r.subject, version=_selector(r.version))
    return encoded


def _decode_schema(schema: pb.Schema) -> Schema:
    if schema.format not in _FORMAT_NAMES:
        raise InvalidError(f"the schema has the unknown format {schema.format}: upgrade the client")
    references = tuple(SchemaReference(r.name, r.subject, r.version) for r in schema.references)
    return Schema(_FORMAT_NAMES[schema.format], schema.text, references)


def _decode_version(v: pb.SchemaVersion) -> SchemaVersion:
    return SchemaVersion(v.subject, v.version, v.id, v.label, v.deleted)
