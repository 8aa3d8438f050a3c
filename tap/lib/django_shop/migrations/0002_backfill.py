from django.db import migrations, models
from django.utils import timezone


def fill_slugs(apps, editor):
    for product in apps.get_model("django_shop", "Product").objects.using(editor.connection.alias):
        product.slug = f"{product.name}-{product.id}"
        product.save()


class Migration(migrations.Migration):
    dependencies = [("django_shop", "0001_tables")]
    operations = [
        migrations.AddField("Product", "slug", models.CharField(max_length=40, null=True)),
        migrations.RunPython(fill_slugs, migrations.RunPython.noop),
        migrations.AlterField("Product", "slug", models.CharField(max_length=40, unique=True)),
        migrations.AddField("Sale", "sold_at", models.DateTimeField(default=timezone.now)),
    ]
