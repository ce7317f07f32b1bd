"""The guides for Django and SQLAlchemy, followed in new projects."""

import json
import shutil
import sys
from pathlib import Path

import pytest

from servers import shell, snippet

PAGE = "fencing/orm.md"
PATH = f"PATH={Path(sys.executable).parent}:$PATH;"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def test_django_migrates_and_its_tests_fail_where_production_would(shop, tmp_path):
    def run(script, **how):
        return shell(PATH + script.replace("sql postgres", f"sql {shop.kind}"), tmp_path, **shop.variables, **how)

    run("django-admin startproject config .; python manage.py startapp billing")
    with (tmp_path / "config/settings.py").open("a") as settings:
        print("import pymysql; pymysql.install_as_MySQLdb()", file=settings)
        print("INSTALLED_APPS, MIDDLEWARE = ['billing', 'palisade.django'], []", file=settings)
        print("DATABASES =", {"default": shop.django}, file=settings)
    write(tmp_path, {"billing/models.py": snippet(PAGE, "class Invoice("), "config/urls.py": "urlpatterns = []"})
    run(snippet(PAGE, "makemigrations"))
    backfill = f"""from django.db import migrations, models
{snippet(PAGE, "def backfill")}
class Migration(migrations.Migration):
    dependencies = [("billing", "0002_protect_invoice")]
    operations = [
        migrations.AlterField("invoice", "text", models.TextField(null=True)),
        migrations.RunSQL("INSERT INTO billing_invoice VALUES (7, NULL)"),
        migrations.AlterField("invoice", "text", models.TextField(default="")),
        migrations.RunPython(backfill),
    ]"""
    fixture = [{"model": "billing.invoice", "pk": 7, "fields": {"text": ""}}]
    files = {
        "migrations/0002_protect_invoice.py": snippet(PAGE, "RunSQL"),
        "migrations/0003_backfill.py": backfill,
        "invoices.py": snippet(PAGE, "def amend"),
        "tests.py": snippet(PAGE, "InvoiceTests"),
        "fixtures/invoice.json": json.dumps(fixture),
    }
    write(tmp_path / "billing", files)
    shutil.copy(Path(__file__).with_name("django_scenes.py"), tmp_path / "billing/test_scenes.py")
    run("python manage.py migrate")
    assert shop.run("SELECT text FROM billing_invoice") == "empty"
    assert "Ran 23 tests" in run("python manage.py test --noinput")
    # MySQL has no trigger for the TRUNCATE of `flush`.
    for command in ["loaddata invoice", *["flush --noinput"] * (shop.kind == "postgres")]:
        assert "a fence of the lock" in run(f"python manage.py {command} --traceback", check=False)


@pytest.mark.parametrize("has_filter", [True, False])
def test_alembic_applies_the_migration_and_never_resets_the_floors(shop, tmp_path, has_filter):
    def run(script, **how):
        return shell(PATH + script.replace("sql postgres", f"sql {shop.kind}"), tmp_path, **how)

    shop.run("CREATE TABLE account (id int PRIMARY KEY)")
    run(f"alembic init migrations; sed -i 's|^sqlalchemy.url.*|sqlalchemy.url = {shop.url()}|' alembic.ini")
    models = """from sqlalchemy import *
target_metadata = MetaData()
Table("account", target_metadata, Column("id", Integer, primary_key=True, autoincrement=False), Column("note", Text))
"""
    env = (tmp_path / "migrations/env.py").read_text()
    env = env.replace("target_metadata = None", models + snippet(PAGE, "def include_name"))
    if has_filter:
        env = env.replace("context.configure(", "context.configure(include_name=include_name,")
    (tmp_path / "migrations/env.py").write_text(env)
    run(snippet(PAGE, "palisade sql") + 'alembic revision -m "protect account"')
    with next(tmp_path.glob("migrations/versions/*.py")).open("a") as revision:
        revision.write(snippet(PAGE, "def upgrade"))
    run("alembic upgrade head")
    shop.take_over("books", 2)
    run("alembic revision --autogenerate; alembic upgrade head", check=has_filter)
    run(f"palisade sql postgres | {shop.client}", check=has_filter)
    refusal = "superseded" if has_filter or shop.kind == "postgres" else r"palisade_\w+' doesn't exist"
    with pytest.raises(Exception, match=refusal):
        shop.take_over("books", 1)
