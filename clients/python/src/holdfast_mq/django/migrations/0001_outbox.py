"""Creates the table of `holdfast outbox --schema`. Reversing it keeps the table, whose rows may not be relayed yet."""

from typing import Any

from django.db import migrations

SCHEMA = """
CREATE TABLE IF NOT EXISTS holdfast_outbox (
    n            bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id           uuid NOT NULL DEFAULT gen_random_uuid(),
    subject      text NOT NULL,
    headers      jsonb,
    payload      bytea,
    error        text,
    payload_text text,
    created_at   timestamptz DEFAULT statement_timestamp()
)"""


def create(apps: object, schema_editor: Any) -> None:
    if schema_editor.connection.vendor == "postgresql":
        schema_editor.execute(SCHEMA)


class Migration(migrations.Migration):  # type: ignore[misc]
    initial = True
    operations = (migrations.RunPython(create, migrations.RunPython.noop),)
