"""Solves and links with py-rattler."""

import asyncio
import functools
import hashlib
import importlib.metadata
import shutil
import sys
from pathlib import Path
from typing import Any, Optional
from urllib.parse import unquote, urlparse

CONNECTIONS = 16


class Rattler:
    def __init__(self, plan, caches, explained):
        self.plan, self.explained = plan, explained
        self.scripts, self.failed = [], []
        self.caches = caches

    @functools.cached_property
    def rattler(self):
        """The library, which takes a while to load: checks often do without."""
        sys.path.insert(0, self.plan["path"])
        import rattler

        return rattler

    @functools.cached_property
    def config(self):
        """Trusts whom the host trusts, and opens fewer connections at once than the way out allows."""
        return self.rattler.Config.from_toml(f'tls-root-certs = "system"\n[concurrency]\ndownloads = {CONNECTIONS}\n')

    def version(self):
        return next(d.version for d in importlib.metadata.distributions(path=[self.plan["path"]]) if d.metadata["Name"] == "py-rattler")

    def fits(self, spec, prefix, record):
        if spec == record["name"]:
            return True
        have = self.rattler.PrefixRecord.from_path(prefix / "conda-meta" / f"{record['name']}-{record['version']}-{record['build']}.json")
        return self.rattler.MatchSpec(spec, strict=True).matches(have)

    def client(self):
        return self.rattler.Client.from_config(self.config)

    def installed(self):
        return [self.rattler.PrefixRecord.from_path(f) for f in sorted(self.meta().glob("*.json"))]

    def meta(self):
        return Path(self.plan["prefix"]) / "conda-meta"

    def run(self, work):
        try:
            asyncio.run(work)
        except Exception as e:  # it has no common class of its own
            raise self.explained(str(e)) from e
        if self.failed:
            raise self.explained("its script that runs when it is installed failed: see the log", self.failed[0])

    def install(self, specs, kept):
        self.run(self.solved(specs + kept))

    async def solved(self, specs):
        r, client, have = self.rattler, self.client(), self.installed()
        from rattler.exceptions import SolverError

        gateway = r.Gateway(cache_dir=self.caches.index, client=client, max_concurrent_requests=CONNECTIONS)
        channels = self.plan.get("channels") or []
        for record in have:  # other tools record a name, or a URL with the platform
            record.channel = record.url.rsplit("/", 2)[0] + "/"
        priority = r.ChannelPriority.Flexible if self.plan.get("flexible") else r.ChannelPriority.Strict

        async def solve(*more: str) -> Any:
            return await r.solve(channels, [r.MatchSpec(s, strict=True) for s in (*specs, *more)], gateway=gateway, locked_packages=have,
                                 virtual_packages=r.VirtualPackage.detect(), channel_relations="disabled", channel_priority=priority)

        records = await solve()
        names = {record.name.normalized for record in records}
        if "python" in names and "pip" not in names:  # the other tools add it themselves
            try:
                records = await solve("pip")
            except SolverError as e:
                print("continuing without pip:", e, file=sys.stderr)
        old, limit = {record.file_name for record in have}, asyncio.Semaphore(CONNECTIONS)
        new = [record for record in records if record.file_name not in old]
        await asyncio.gather(*(self.fetch(client, limit, p.url, p.sha256 and p.sha256.hex(), p.md5 and p.md5.hex()) for p in new))
        await self.link(records, client, new)

    async def fetch(self, client: Any, limit: asyncio.Semaphore, url: str, sha256: Optional[str], md5: Optional[str]) -> None:
        """Stores a verified archive in the package directory. The installer would not keep it."""
        from rattler.package_streaming import download_to_path

        if self.caches.seed(url, sha256):
            return
        path = self.caches.archive(url)
        async with limit:
            print("fetching", url, flush=True)
            try:
                if url.startswith("file:"):
                    shutil.copyfile(unquote(urlparse(url).path), path)
                else:
                    await download_to_path(client, url, path)
            except Exception as e:
                raise OSError(f"failed to fetch {path.name}: {e}") from e
        digest = hashlib.new("md5" if md5 and not sha256 else "sha256")
        with path.open("rb") as f:
            for block in iter(lambda: f.read(1 << 20), b""):
                digest.update(block)
        if (sha256 or md5) and digest.hexdigest() != (sha256 or md5):
            raise ValueError(f"hash mismatch for {path.name}: expected {sha256 or md5}, got {digest.hexdigest()}")

    def rebuild(self, locked):
        self.run(self.explicit(locked))

    async def explicit(self, locked):
        """Fetches each file by its URL; its digest must be the locked one."""
        client, limit = self.client(), asyncio.Semaphore(CONNECTIONS)

        async def record_of(p: Any) -> Any:
            await self.fetch(client, limit, p["url"], p["sha256"], p["md5"])
            record = await self.rattler.RepoDataRecord.from_package_archive(self.caches.archive(p["url"]))
            record.url, record.channel = p["url"], p["url"].rsplit("/", 2)[0] + "/"
            return record

        records = await asyncio.gather(*map(record_of, locked))
        await self.link(records, client, records)

    def remove(self, names, keep):
        self.run(self.link([record for record in self.installed() if record.name.normalized in keep], self.client(), []))

    async def link(self, records, client, fetched):
        urls = [record.url for record in fetched]
        for record in fetched:
            record.url = self.caches.archive(record.url).as_uri()
        await self.rattler.install(records, self.plan["prefix"], cache_dir=self.caches.packages, client=client, config=self.config,
                                   show_progress=False, execute_link_scripts=not self.plan.get("no_scripts"), reporter=self)
        for record, url in zip(fetched, urls):
            self.caches.amend(f"{record.name.normalized}-{record.version}-{record.build}", {"url": url, "channel": url.rsplit("/", 2)[0]})

    # It tells us of scripts; what it calls for the rest does nothing.
    def on_post_link_start(self, package_name, script_path):
        self.scripts.append(package_name)
        return len(self.scripts) - 1

    def on_post_link_complete(self, index, success):
        if not success:
            self.failed.append(self.scripts[index])

    def __getattr__(self, name):
        if name.startswith("on_"):
            return lambda *_: 0
        raise AttributeError(name)
