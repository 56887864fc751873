"""A tiny shop that keeps its orders in PostgreSQL. docs/getting-started/tutorial.md deploys it."""

from pathlib import Path

import psycopg
from flask import Flask, Response, request

app = Flask(__name__)


def connect() -> psycopg.Connection:
    password = Path("/run/secrets/db_password").read_text().strip()
    return psycopg.connect(host="db", user="postgres", password=password, connect_timeout=5)


@app.cli.command()
def migrate() -> None:
    with connect() as db:
        db.execute("CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text NOT NULL)")
    print("The database is up to date.")


@app.get("/")
def list_orders() -> Response:
    with connect() as db:
        rows = db.execute("SELECT item FROM orders ORDER BY id DESC LIMIT 20").fetchall()
    items = ", ".join(item for (item,) in rows)
    return Response(f"Latest orders: {items or 'none'}\n", mimetype="text/plain")


@app.post("/")
def add_order() -> Response:
    item = request.form["item"][:40]
    with connect() as db:
        db.execute("INSERT INTO orders (item) VALUES (%s)", [item])
    return Response(f"Ordered {item}.\n", mimetype="text/plain")
