"""The commands of docs/operate/kubernetes.md that need no cluster."""

import re
import unittest

from programs import HOME, ROOT, helm, run

PAGE = (ROOT / "docs/operate/kubernetes.md").read_text()


class Manual(unittest.TestCase):
    def test_the_chart_takes_the_values_of_the_example(self) -> None:
        [values] = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)
        (HOME / "my-values.yaml").write_text(values)
        text = helm("template", "aqueduct", "--values=my-values.yaml", tls={})
        self.assertIn("image: registry.example.com/aqueduct:", text)

    def test_a_repeated_restore_keeps_all_old_data(self) -> None:
        [script] = re.findall(r"inside sh -c 'cd /var/lib/aqueduct && (.*)'", PAGE)
        # A new volume has no data directory, and neither has one after a failed restore.
        run("sh", "-c", script)
        for attempt in "abc":
            (HOME / "node").mkdir()
            (HOME / "node/data").write_text(attempt)
            run("sh", "-c", script)
            run("sh", "-c", script)
        self.assertFalse((HOME / "node").exists())
        kept = [(HOME / name / "data").read_text() for name in ("old.~1~", "old.~2~", "old")]
        self.assertEqual(kept, ["a", "b", "c"])
