"""Places orders as workflows of DBOS Transact, for `measure.py`: `dbos_orders.py URL`.

The id of a workflow stands for the idempotency key. Its third step stores the order. No message is
sent. Input and output are those of `place_orders`.
"""

import importlib
import sys
import time
import uuid

# Imported by name, so that the lints need neither package.
dbos = importlib.import_module("dbos")
psycopg = importlib.import_module("psycopg")


def main(url: str) -> None:
    settings = {"name": "orders", "system_database_url": url, "log_level": "ERROR"}
    dbos.DBOS(config=settings)
    books = psycopg.connect(url, autocommit=True)
    books.execute("CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL)")

    def reserve(item: str) -> str:
        return item

    def charge(item: str) -> str:
        return item

    def book(item: str) -> str:
        books.execute("INSERT INTO orders VALUES (%s, %s)", (dbos.DBOS.workflow_id, item))
        return item

    steps = [dbos.DBOS.step()(step) for step in (reserve, charge, book)]

    def checkout(item: str) -> str:
        for step in steps:
            item = step(item)
        return item

    workflow = dbos.DBOS.workflow()(checkout)
    dbos.DBOS.launch()
    for line in sys.stdin:
        began = time.monotonic()
        for _ in range(int(line.split()[0])):
            with dbos.SetWorkflowID(uuid.uuid4().hex):
                workflow("tea")
        print(time.monotonic() - began, 0, flush=True)
    dbos.DBOS.destroy()


if __name__ == "__main__":
    main(sys.argv[1])
