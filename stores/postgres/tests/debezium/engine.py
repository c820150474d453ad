"""Runs Debezium's embedded engine, and appends each record to a file as Kafka Connect would send it.

Usage: engine.py <settings> <records>. Each line of the records is JSON. The engine's log goes to the working folder.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any

# Only the step `debezium` installs these, because they are 200 MB.
import jpype  # type: ignore[import-not-found]
from pydbzengine import DebeziumEngine  # type: ignore[import-not-found]


class Sink:
    """Stands in for Kafka: a batch is stored before the engine commits its offset."""

    def __init__(self, settings: dict[str, str], path: str) -> None:
        self.settings = settings
        self.file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def converter(self, part: str) -> Any:
        prefix = f"{part}.converter."
        own = {name.removeprefix(prefix): value for name, value in self.settings.items() if name.startswith(prefix)}
        converter = jpype.JClass(self.settings[f"{part}.converter"])()
        converter.configure(jpype.JClass("java.util.HashMap")(own), part == "key")
        return converter

    def handleJsonBatch(self, records: list[Any]) -> None:
        keys, values = self.converter("key"), self.converter("value")
        headers = jpype.JClass("org.apache.kafka.connect.storage.SimpleHeaderConverter")()
        for event in records:
            record = event.value()
            topic = record.topic()
            value = values.fromConnectData(topic, record.valueSchema(), record.value())
            line = {
                "topic": str(topic),
                "key": text(keys.fromConnectData(topic, record.keySchema(), record.key())),
                "value": None if value is None else list(bytes(value)),
                "headers": {
                    str(header.key()): text(
                        headers.fromConnectHeader(topic, header.key(), header.schema(), header.value())
                    )
                    for header in record.headers()
                },
            }
            os.write(self.file, f"{json.dumps(line)}\n".encode())


def text(data: Any) -> str | None:
    return None if data is None else bytes(data).decode()


def main() -> None:
    settings = dict(line.split("=", 1) for line in Path(sys.argv[1]).read_text().splitlines() if line)
    # The first compiler alone starts faster.
    options = ["-XX:TieredStopAtLevel=1"]
    DebeziumEngine(settings, Sink(settings, sys.argv[2]), format="connect", jvm_opts=options).run()
    # The engine ends only after a failure. Threads of Java may still run.
    os._exit(1)


if __name__ == "__main__":
    main()
