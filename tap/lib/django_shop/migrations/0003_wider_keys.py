from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("django_shop", "0002_backfill")]
    operations = [
        migrations.AlterField("Product", "id", models.BigAutoField(primary_key=True)),
        migrations.RenameModel("Sale", "Purchase"),
        migrations.RenameField("Product", "name", "title"),
        migrations.AddConstraint("Product", models.CheckConstraint(check=~models.Q(title=""), name="has_title")),
    ]
