from django.db import migrations, models


class Migration(migrations.Migration):  # type: ignore[misc]
    dependencies = (("holdfast_mq", "0001_outbox"),)
    operations = (
        migrations.CreateModel(
            name="UnsentTask",
            fields=[
                ("id", models.UUIDField(primary_key=True, serialize=False)),
                ("backend", models.CharField(max_length=255)),
                ("call", models.TextField()),
            ],
            options={"default_permissions": ()},
        ),
    )
