import re
import signal
import unittest

from .support import ROOT, WithCluster, operate, until

EXAMPLES = ROOT / "examples"


class Examples(WithCluster, unittest.TestCase):
    def stop(self, program):
        program.send_signal(signal.SIGINT)
        program.wait()

    def example(self, name, *arguments):
        # A runner in the background ignores SIGINT, and so would its children.
        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        return self.start(EXAMPLES / name, *arguments)

    def test_locks(self):
        for name in ("fenced_lock.py", "async_lock.py"):
            self.assertRegex(self.output(self.example(name)), r"^write with fence report@\d+/\d+\n$")

    def test_acquire_and_the_decorator(self):
        self.assertEqual(len(set(re.findall(r"@\d+", self.output(self.example("acquire_release.py"))))), 2)

    def test_several_keys_and_a_key_from_the_arguments(self):
        self.assertEqual(len(set(re.findall(r"account/.@\d+", self.output(self.example("accounts.py"))))), 3)

    def test_lasting_keys(self):
        self.assertRegex(self.output(self.example("lasting_keys.py")), r"(?s)has changed.*'closed'.*visitor \d+")

    def test_only_the_present_leader_writes_the_checkpoint(self):
        first = self.example("checkpoint.py", "one")
        self.assertIn("importing part", first.stdout.readline())
        until(lambda: self.client.get("{import}/checkpoint"))
        second = self.example("checkpoint.py", "two")
        until(lambda: self.claims("{import}/leader") == (1, 1))
        first.send_signal(signal.SIGSTOP)
        operate("force-release", "{import}/leader", "--epoch", self.client.leader("{import}/leader").epoch)
        part = int(second.stdout.readline().split()[-1])
        self.assertGreater(part, 1)
        until(lambda: int(self.client.get("{import}/checkpoint")) >= part)
        second.send_signal(signal.SIGSTOP)
        first.send_signal(signal.SIGCONT)
        self.assertIn("lost '", first.stderr.readline())
        self.assertEqual(self.client.get_item("{import}/checkpoint").owner.rpartition(":")[2], str(second.pid))
        second.send_signal(signal.SIGCONT)
        self.stop(first)
        self.stop(second)

    def test_nightly_job(self):
        before = self.client.runs("nightly")
        printed = "".join(self.output(host) for host in [self.example("nightly_job.py") for _ in range(3)])
        after = self.client.runs("nightly")
        self.assertEqual((printed.count("backup of"), after[0].state), (len(after) - len(before), "done"))

    def test_election(self):
        first = self.example("election.py", "one")
        self.assertIn("leading", first.stdout.readline())
        second = self.example("election.py", "two")
        until(lambda: self.claims("scheduler") == (1, 1))
        self.stop(first)
        self.assertIn("leading", second.stdout.readline())
        self.assertEqual(self.client.leader("scheduler").value, "two")
        self.stop(second)

    def test_a_consumer_saves_its_offsets_at_ctrl_c(self):
        consumer = self.example("partitions.py")
        lines = [consumer.stdout.readline()]
        consumer.send_signal(signal.SIGINT)
        lines += consumer.stdout.readlines()
        self.assertRegex(consumer.stderr.read(), r"KeyboardInterrupt\n$")
        offsets = dict(re.findall(r"partition (\d+), offset (\d+)", "".join(lines)))
        notes = {place: int(self.client.get_note(f"orders#{place}")) for place in offsets}
        self.assertEqual(notes, {place: int(offset) + 1 for place, offset in offsets.items()})
        self.assertEqual((bool(notes), self.claims("orders")), (True, (0, 0)))

    def test_service_discovery(self):
        service, balancer = self.example("service.py", "a", "10.0.0.7:80"), self.example("balancer.py")
        self.assertIn("{'api/a': '10.0.0.7:80'}\n", balancer.stdout)
        self.stop(service)
        self.assertIn("{}\n", balancer.stdout)


class Manual(unittest.TestCase):
    def test_its_code_is_that_of_the_examples(self):
        examples = [path.read_text() for path in EXAMPLES.glob("*.py")]
        page = (ROOT.parents[1] / "docs/clients/python.md").read_text()
        blocks = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
        self.assertGreater(len(blocks), 5)
        for block in blocks:
            self.assertTrue(any(block in example for example in examples), block)
