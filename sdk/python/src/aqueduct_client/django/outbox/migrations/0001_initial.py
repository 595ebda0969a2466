"""Creates the table of the outbox."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True

    operations = (
        migrations.CreateModel(
            name="OutboxTask",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("task_id", models.CharField(max_length=36, unique=True)),
                ("backend", models.TextField()),
                ("queue", models.TextField()),
                ("path", models.TextField()),
                ("priority", models.IntegerField()),
                ("call", models.TextField()),
                ("trace", models.TextField()),
                ("due", models.FloatField(db_index=True)),
                ("claims", models.IntegerField(default=0)),
                ("error", models.TextField(blank=True, default="")),
            ],
            options={"default_permissions": ()},
        ),
    )
