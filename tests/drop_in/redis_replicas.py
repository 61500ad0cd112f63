"""Sets up replicated Redis as docs/operating/redis.md says."""

from tests.drop_in.replicated import Replicated
from tests.drop_in.writer import PASSWORD
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import TIMEOUT
from tests.harness.reader import Page

CLIENT = f"redis-cli -e --no-auth-warning -a {PASSWORD}"


def configuration(page):
    """Return a script with the steps that the recipe has for each server, except its `dpkg-statoverride`."""
    settings = (page.block("bind 0.0.0.0") + page.command("masterauth ")).replace("PASSWORD", PASSWORD)
    disable = page.command("systemctl disable --now redis")
    return f"{disable}\necho '{settings}' >>/etc/redis/redis.conf\n"


class Redis(Replicated):
    kind = "redis"
    port = 6379
    pid_file = "/run/redis/redis-server.pid"
    address = "192.0.2.12"
    client = CLIENT

    @property
    def server_evidence(self):
        return f"{self.client} info replication; tail -15 /var/log/redis/redis-server.log"

    def set_up(self):
        self.page = Page("redis", self.servers)
        self.run_everywhere(configuration(self.page) + self.page.block("dpkg-statoverride"))
        self.await_health()
        apply(self.servers["alpha"], "amf.conf", self.page.block("service db {"))

    def ask(self, name, command):
        return self.servers[name].run(f"{self.client} {command}", TIMEOUT).strip()

    def rows(self, name):
        status, output = self.servers[name].call(f"{self.client} smembers rows")
        return set() if status else set(map(int, output.split()))

    def use_password(self, password):
        """Give the test's own clients another password."""
        self.client = CLIENT.replace(PASSWORD, password)
        self.writer.stop()
        self.writer.start(self.kind, self.address, password)
