from django.contrib.postgres.operations import AddIndexConcurrently
from django.db import migrations, models


class Migration(migrations.Migration):
    atomic = False
    dependencies = [("django_shop", "0003_wider_keys")]
    operations = [AddIndexConcurrently("Purchase", models.Index(fields=["sold_at"], name="by_time"))]
