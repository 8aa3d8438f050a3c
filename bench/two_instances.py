"""The cluster on which one session compares fusion tables with heap."""
import collections.abc
import contextlib
import pathlib

from installation import use_installation
from pgquorum_tap.instances import Instances
from pgquorum_tap.sharding import Session


@contextlib.contextmanager
def two_instances(build: pathlib.Path, cache: str, **settings: str) -> collections.abc.Iterator[tuple[Instances, Session]]:
    """With a witness, and as much memory for heap as for fusion. The session is on the primary."""
    use_installation(build)
    settings |= {"pgquorum.fusion_cache": cache, "shared_buffers": cache, "autovacuum": "off"}
    with Instances(witness=True, settings=settings) as cluster:
        cluster.up()
        cluster.await_instances()
        yield cluster, Session(cluster)
