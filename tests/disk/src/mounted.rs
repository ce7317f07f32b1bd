//! The calls of the kernel, and what stands between them and the tree: power, faults, and syncs that hang.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    InitFlags, KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    SecurityContext, SetAttr, WriteFlags,
};
use palisade_types::Rng;

use crate::faults::{Call, Fault, Faults};
use crate::tree::{Kind, Tree, errno};

/// The kernel keeps nothing: after a power cut all of it would be wrong.
const KEPT: Duration = Duration::ZERO;
/// How the kernel treats a file that is opened so: without its page cache in any case. What is opened with O_DIRECT goes
/// without it anyway; asking for that once more (FOPEN_DIRECT_IO) makes Linux 6.18 put the rest of a short write of a
/// ring where the write began.
fn opened(flags: i32) -> FopenFlags {
    if flags & libc::O_DIRECT == 0 { FopenFlags::FOPEN_DIRECT_IO } else { FopenFlags::empty() }
}

/// What one mount and whoever commands it share.
#[derive(Debug)]
pub(crate) struct Shared {
    state: Mutex<State>,
    backing: PathBuf,
    listed: AtomicU64,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) tree: Tree,
    pub(crate) faults: Faults,
    powered: bool,
    hanging: Vec<(u64, ReplyEmpty)>,
    listings: BTreeMap<u64, Vec<(u64, FileType, OsString)>>,
}

impl Shared {
    pub(crate) fn load(backing: &Path) -> io::Result<Shared> {
        let state = State {
            tree: Tree::load(backing)?,
            faults: Faults::default(),
            powered: true,
            hanging: Vec::new(),
            listings: BTreeMap::new(),
        };
        Ok(Shared { state: Mutex::new(state), backing: backing.to_owned(), listed: AtomicU64::new(0) })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does something with power on.
    fn powered<T>(&self, act: impl FnOnce(&mut State) -> io::Result<T>) -> Result<T, Errno> {
        let mut state = self.lock();
        let done = if state.powered { act(&mut state) } else { Err(errno(libc::EIO)) };
        done.map_err(Errno::from)
    }
}

impl State {
    pub(crate) fn cut(&mut self, torn: Option<Rng>) -> io::Result<()> {
        self.powered = false;
        for (_, reply) in self.hanging.drain(..) {
            reply.error(Errno::EIO);
        }
        torn.map_or(Ok(()), |mut rng| self.tree.tear(&mut rng))
    }

    pub(crate) fn power_on(&mut self) -> io::Result<()> {
        self.tree.reload()?;
        self.listings.clear();
        self.powered = true;
        Ok(())
    }

    pub(crate) fn heal(&mut self) {
        self.faults.heal();
        for (number, reply) in std::mem::take(&mut self.hanging) {
            answer(reply, self.tree.sync(number).map_err(Errno::from));
        }
    }

    pub(crate) fn hanging(&self) -> usize {
        self.hanging.len()
    }

    fn strike(&mut self, call: Call, name: &OsStr) -> io::Result<()> {
        self.faults.strike(call, name).map_or(Ok(()), |fault| {
            Err(errno(match fault {
                Fault::Io => libc::EIO,
                Fault::NoSpace => libc::ENOSPC,
                Fault::ReadOnly => libc::EROFS,
                Fault::Unknown if call == Call::Sync => libc::EINVAL,
                Fault::Unknown => libc::EOPNOTSUPP,
            }))
        })
    }

    fn strike_node(&mut self, call: Call, number: u64) -> io::Result<()> {
        let name = self.tree.node(number)?.name.clone();
        self.strike(call, &name)
    }

    fn attributes(&self, number: u64) -> io::Result<FileAttr> {
        let node = self.tree.node(number)?;
        let (kind, size) = match &node.kind {
            Kind::File(content) => (FileType::RegularFile, content.len()),
            Kind::Directory { .. } => (FileType::Directory, 4096),
        };
        Ok(FileAttr {
            ino: INodeNo(number),
            size,
            blocks: size.div_ceil(512),
            atime: node.changed,
            mtime: node.changed,
            ctime: node.changed,
            crtime: node.changed,
            kind,
            perm: (node.mode & 0o7777) as u16,
            nlink: if kind == FileType::Directory { 2 } else { 1 },
            uid: node.owner.0,
            gid: node.owner.1,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        })
    }

    fn create(&mut self, directory: u64, name: &OsStr, mode: u32, is_dir: bool) -> io::Result<FileAttr> {
        self.strike(Call::Change, name)?;
        let number = self.tree.create(directory, name, mode, is_dir)?;
        self.attributes(number)
    }

    fn remove(&mut self, directory: u64, name: &OsStr, is_dir: bool) -> io::Result<()> {
        self.strike(Call::Change, name)?;
        self.tree.remove(directory, name, is_dir)
    }

    fn write(&mut self, number: u64, at: u64, bytes: &[u8]) -> io::Result<u32> {
        self.strike_node(Call::Write, number)?;
        let len = self.faults.shortened(bytes.len());
        self.tree.content(number)?.write(at, &bytes[..len])?;
        self.tree.node_mut(number)?.changed = SystemTime::now();
        Ok(len as u32)
    }

    fn set_len(&mut self, number: u64, len: u64) -> io::Result<()> {
        self.strike_node(Call::Change, number)?;
        self.tree.content(number)?.set_len(len);
        self.tree.node_mut(number)?.changed = SystemTime::now();
        Ok(())
    }

    fn list(&mut self, handle: u64, number: u64) -> io::Result<()> {
        self.strike_node(Call::Read, number)?;
        let parent = match &self.tree.node(number)?.kind {
            Kind::Directory { parent, .. } => *parent,
            Kind::File(_) => return Err(errno(libc::ENOTDIR)),
        };
        let mut all =
            vec![(number, FileType::Directory, ".".into()), (parent, FileType::Directory, "..".into())];
        for (name, number) in self.tree.names(number)? {
            all.push((*number, self.attributes(*number)?.kind, name.clone()));
        }
        self.listings.insert(handle, all);
        Ok(())
    }
}

fn answer(reply: ReplyEmpty, result: Result<(), Errno>) {
    match result {
        Ok(()) => reply.ok(),
        Err(e) => reply.error(e),
    }
}

fn entry(reply: ReplyEntry, result: Result<FileAttr, Errno>) {
    match result {
        Ok(attributes) => reply.entry(&KEPT, &attributes, Generation(0)),
        Err(e) => reply.error(e),
    }
}

/// What the kernel calls.
#[derive(Debug)]
pub(crate) struct Mounted(pub(crate) Arc<Shared>);

impl Mounted {
    fn sync(&self, number: u64, reply: ReplyEmpty) {
        let mut state = self.0.lock();
        if state.powered && state.tree.node(number).is_ok_and(|node| state.faults.hangs(&node.name)) {
            state.hanging.push((number, reply));
            return;
        }
        drop(state);
        let synced = |state: &mut State| {
            let struck = state.strike_node(Call::Sync, number);
            if struck.is_err() {
                state.tree.forget(number)?;
            }
            struck.and_then(|()| state.tree.sync(number))
        };
        answer(reply, self.0.powered(synced));
    }
}

impl Filesystem for Mounted {
    /// FUSE_ASYNC_DIO would make an error of each short write.
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(reply, self.0.powered(|s| s.attributes(s.tree.lookup(parent.0, name)?)));
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.0.powered(|s| s.attributes(ino.0)) {
            Ok(attributes) => reply.attr(&KEPT, &attributes),
            Err(e) => reply.error(e),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let set = |s: &mut State| {
            changes.mode.map_or(Ok(()), |mode| s.tree.set_mode(ino.0, mode.bits().into()))?;
            changes.size.map_or(Ok(()), |size| s.set_len(ino.0, size))?;
            s.attributes(ino.0)
        };
        match self.0.powered(set) {
            Ok(attributes) => reply.attr(&KEPT, &attributes),
            Err(e) => reply.error(e),
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        entry(reply, self.0.powered(|s| s.create(parent.0, name, mode.bits().into(), true)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer(reply, self.0.powered(|s| s.remove(parent.0, name, false)));
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer(reply, self.0.powered(|s| s.remove(parent.0, name, true)));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let renamed = |s: &mut State| {
            s.strike(Call::Change, name)?;
            if !flags.is_empty() {
                return Err(errno(libc::EINVAL));
            }
            s.tree.rename((parent.0, name), (newparent.0, newname))
        };
        answer(reply, self.0.powered(renamed));
    }

    fn open(&self, _: &Request, ino: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        match self.0.powered(|s| s.tree.open(ino.0)) {
            Ok(()) => reply.opened(FileHandle(0), opened(flags.0)),
            Err(e) => reply.error(e),
        }
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        flags: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = |s: &mut State| {
            let attributes = s.create(parent.0, name, mode.bits().into(), false)?;
            s.tree.open(attributes.ino.0)?;
            Ok(attributes)
        };
        match self.0.powered(created) {
            Ok(attributes) => {
                reply.created(&KEPT, &attributes, Generation(0), FileHandle(0), opened(flags.0))
            }
            Err(e) => reply.error(e),
        }
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let read = |s: &mut State| {
            s.strike_node(Call::Read, ino.0)?;
            s.tree.content(ino.0)?.read(offset, size as usize)
        };
        match self.0.powered(read) {
            Ok(bytes) => reply.data(&bytes),
            Err(e) => reply.error(e),
        }
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.0.powered(|s| s.write(ino.0, offset, data)) {
            Ok(written) => reply.written(written),
            Err(e) => reply.error(e),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        // close(2) syncs nothing.
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.0.lock().tree.close(ino.0);
        reply.ok();
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn opendir(&self, _: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let handle = self.0.listed.fetch_add(1, Ordering::Relaxed);
        match self.0.powered(|s| s.list(handle, ino.0)) {
            Ok(()) => reply.opened(FileHandle(handle), FopenFlags::empty()),
            Err(e) => reply.error(e),
        }
    }

    fn readdir(&self, _: &Request, _: INodeNo, fh: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let listing = self.0.powered(|s| s.listings.get(&fh.0).cloned().ok_or_else(|| errno(libc::EIO)));
        match listing {
            Ok(all) => {
                let entries = all.into_iter().zip(1..).skip(offset as usize);
                for ((number, kind, name), next) in entries {
                    if reply.add(INodeNo(number), next, kind, name) {
                        break;
                    }
                }
                reply.ok();
            }
            Err(e) => reply.error(e),
        }
    }

    fn releasedir(&self, _: &Request, _: INodeNo, fh: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.0.lock().listings.remove(&fh.0);
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        match rustix::fs::statvfs(&self.0.backing) {
            Ok(s) => reply.statfs(s.f_blocks, s.f_bfree, s.f_bavail, s.f_files, s.f_ffree, 4096, 255, 4096),
            Err(e) => reply.error(Errno::from_i32(e.raw_os_error())),
        }
    }

    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let allocated = |s: &mut State| {
            s.strike_node(Call::Allocate, ino.0)?;
            match mode.bits() {
                0 => {
                    let len = s.tree.content(ino.0)?.len().max(offset + length);
                    s.set_len(ino.0, len)
                }
                libc::FALLOC_FL_KEEP_SIZE => s.strike_node(Call::Change, ino.0),
                _ => Err(errno(libc::EOPNOTSUPP)),
            }
        };
        answer(reply, self.0.powered(allocated));
    }
}
