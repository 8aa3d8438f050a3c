"""PostgreSQL's own tests as a workload. They need psql, pg_regress and a superuser (regress/postgresql/README.md)."""
