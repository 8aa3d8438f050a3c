from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("auth", "0012_alter_user_first_name_max_length")]
    operations = [
        migrations.CreateModel("Product", [("id", models.AutoField(primary_key=True)), ("name", models.CharField(max_length=20)),
                                           ("fans", models.ManyToManyField("auth.User"))]),
        migrations.CreateModel("Sale", [("id", models.AutoField(primary_key=True)),
                                        ("product", models.ForeignKey("Product", models.CASCADE))]),
    ]
