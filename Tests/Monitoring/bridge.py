"""A real bridge on the loopback interface: two Galera clusters of one node, and an agent for each."""

import json
import socket
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from page import wait


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


def run(*command: object) -> str:
    result = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                            timeout=300, check=False)
    if result.returncode != 0:
        raise RuntimeError(f"{command}: {result.stdout}{result.stderr}")
    return result.stdout


class Site:
    def __init__(self, letter: str, number: int, folder: Path, program: str, ports: list[int]) -> None:
        self.letter = letter
        self.number = number
        self.folder = folder / letter
        self.program = program
        self.node: subprocess.Popen | None = None
        self.agent: subprocess.Popen | None = None
        sql, group, ist, peer, api, relay, transfer = ports
        self.address = f"127.0.0.1:{peer}"
        self.url = f"http://127.0.0.1:{api}/"
        self.folder.mkdir()
        (self.folder / "bridge.cnf").touch()
        (self.folder / "empty").touch()
        (self.folder / "my.cnf").write_text(f"""[mariadbd]
user = {run("id", "-un").strip()}
datadir = {self.folder}/data
tmpdir = {self.folder}
socket = {self.folder}/socket
bind_address = 127.0.0.1
port = {sql}
skip_name_resolve
innodb_buffer_pool_size = 64M
innodb_log_file_size = 32M
innodb_autoinc_lock_mode = 2
server_id = {number}01
log_bin = binlog
sync_binlog = 1
log_slave_updates = ON
binlog_format = ROW
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_cluster_name = site-{letter}
wsrep_cluster_address = gcomm://
wsrep_node_name = {letter}1
wsrep_node_address = 127.0.0.1:{group}
wsrep_provider_options = "gmcast.listen_addr=tcp://127.0.0.1:{group};ist.recv_addr=127.0.0.1:{ist};gcache.size=32M"
!include {self.folder}/bridge.cnf
""")
        (self.folder / "wolfscale.toml").write_text(f"""[node]
id = "bridge-{letter}"
site = "site-{letter}"
data_dir = "{self.folder}/agent"
bind_address = "{self.address}"
[cluster]
name = "shop"
election_timeout_min_ms = 5000
election_timeout_max_ms = 10000
[replication]
mode = "async"
[api]
bind_address = "127.0.0.1:{api}"
[proxy]
enabled = false
[database]
user = "wolfscale"
password_file = "{self.folder}/password"
[relay]
bind_address = "127.0.0.1:{relay}"
[backup]
destination = "{folder}/backups"
check_days = 0
[galera]
probe_interval_ms = 500
transfer_port = {transfer}
[[galera.endpoint]]
host = "127.0.0.1"
port = {sql}
""")

    def install(self) -> None:
        run("mariadb-install-db", "--no-defaults", f"--datadir={self.folder}/data", "--skip-test-db",
            "--auth-root-authentication-method=normal", "--innodb-log-file-size=32M")
        self.start_node()

    def prepare(self) -> None:
        self.wolfscale("bridge", "prepare", "--number", self.number, "--admin-password-file", self.folder / "empty",
                       "--output", self.folder / "prepared.cnf")
        (self.folder / "prepared.cnf").replace(self.folder / "bridge.cnf")
        self.stop_node()
        self.start_node()

    def spawn(self, log: str, *command: str) -> subprocess.Popen:
        with (self.folder / log).open("a") as output:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def start_node(self) -> None:
        self.node = self.spawn("node.log", "mariadbd", f"--defaults-file={self.folder}/my.cnf", "--wsrep-new-cluster")
        wait(f"node {self.letter}1 is synced", self.is_synced)

    def is_synced(self) -> bool:
        try:
            return "Synced" in self.sql("SHOW STATUS LIKE 'wsrep_local_state_comment'")
        except RuntimeError:
            return False

    def start_agent(self, *command: str) -> None:
        self.agent = self.spawn("agent.log", self.program, *command, "--config", f"{self.folder}/wolfscale.toml")

    def stop_node(self) -> None:
        self.node.terminate()
        self.node.wait(120)

    def stop_agent(self) -> None:
        self.agent.terminate()
        self.agent.wait(120)

    def kill(self) -> None:
        for process in filter(None, [self.agent, self.node]):
            process.kill()
            process.wait()

    def sql(self, statements: str) -> str:
        return run("mariadb", "--no-defaults", f"--socket={self.folder}/socket", "--user=root", "-Ne", statements)

    @contextmanager
    def holding(self, locking_read: str) -> Iterator[None]:
        command = ["mariadb", "--no-defaults", f"--socket={self.folder}/socket", "--user=root", "--unbuffered"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            print(f"BEGIN; {locking_read};", file=client.stdin, flush=True)
            assert client.stdout.readline()
            yield

    def wolfscale(self, *arguments: object) -> str:
        return run(self.program, *arguments, "--config", self.folder / "wolfscale.toml")

    def get(self, path: str) -> str | None:
        """Returns None if the agent does not answer."""
        try:
            with urllib.request.urlopen(self.url + path, timeout=30) as answer:
                return answer.read().decode()
        except OSError:
            return None

    def state(self) -> str | None:
        status = self.get("status")
        return status and json.loads(status)["database"]["state"]

    def console(self) -> dict:
        """Returns what the console loads when it opens."""
        with urllib.request.urlopen(self.url + "console/events", timeout=30) as stream:
            data = (json.loads(line.removeprefix(b"data: ")) for line in stream if line.startswith(b"data: "))
            loaded = {"history": next(data), "snapshot": next(data)}
        return loaded | {"events": json.loads(self.get("events?limit=50&exclude=access"))}
