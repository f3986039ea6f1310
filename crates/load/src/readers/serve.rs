//! The role of readers: asked on standard input, answering on standard output.
//!
//! Invariant: it ends with its standard input, and it never waits for anything but events and the readers that come back.

use std::io::{self, Write as _};

use rustix::event::{
    Timespec,
    epoll::{self, CreateFlags, Event, EventData, EventFlags},
};

use super::{Ask, Say, crowd::Crowd, returning::Returning};
use crate::{Moment, access::Entry};

const STDIN: u64 = u64::MAX;
/// Readers that the processor fetches at a time.
const FETCHED_TOGETHER: usize = 32;

/// Reads streams until standard input ends.
pub(crate) fn serve() -> io::Result<()> {
    crate::raise_file_limit()?;
    let epoll = epoll::create(CreateFlags::CLOEXEC)?;
    epoll::add(
        &epoll,
        io::stdin(),
        EventData::new_u64(STDIN),
        EventFlags::IN,
    )?;
    let mut crowd = Crowd::new(epoll);
    let mut events: Vec<Event> = Vec::with_capacity(1024);
    let mut asked = Vec::new();
    let mut say = Vec::new();
    let mut joining = false;
    loop {
        events.clear();
        let returns = crowd.returning.as_ref().and_then(Returning::pause);
        let pause = returns.into_iter().chain(crowd.pauses.left(Moment::now()));
        let pause = pause.min().and_then(|pause| Timespec::try_from(pause).ok());
        let room = rustix::buffer::spare_capacity(&mut events);
        epoll::wait(crowd.epoll(), room, pause.as_ref())?;
        if let Err(error) = crowd.go_on() {
            say.push(Say::Failed(error));
            return speak(&mut say);
        }
        for (index, event) in events.iter().enumerate() {
            if index % FETCHED_TOGETHER == 0 {
                let next = events[index..].iter().take(FETCHED_TOGETHER);
                crowd.fetch(next.map(|event| event.data.u64()));
            }
            let number = event.data.u64();
            if number != STDIN {
                let flags = event.flags;
                let ends = flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR);
                if let Err(error) = crowd.hear(number as usize, ends, &mut say) {
                    say.push(Say::Failed(error));
                    return speak(&mut say);
                }
                continue;
            }
            let Some(asks) = listen(&mut asked)? else {
                return Ok(());
            };
            joining |= carry_out(asks, &mut crowd, &mut say)?;
        }
        if let Err(error) = crowd.come_back() {
            say.push(Say::Failed(error));
            return speak(&mut say);
        }
        if joining {
            if let Err(error) = crowd.connect() {
                say.push(Say::Failed(error.to_string()));
                return speak(&mut say);
            }
            if crowd.is_whole() {
                joining = false;
                say.push(Say::Joined);
            }
        }
        speak(&mut say)?;
    }
}

/// Does what is asked; whether more readers are to join.
fn carry_out(asks: Vec<Ask>, crowd: &mut Crowd, say: &mut Vec<Say>) -> io::Result<bool> {
    let mut joining = false;
    for ask in asks {
        match ask {
            Ask::Access(access) => crowd.entry = Entry::new(access)?,
            Ask::ComeBack => crowd.returning = Some(Returning::default()),
            Ask::Join(audiences) => {
                audiences
                    .into_iter()
                    .for_each(|audience| crowd.join(audience));
                joining = true;
            }
            Ask::Report => say.push(Say::Report(crowd.report())),
        }
    }
    Ok(joining)
}

/// The questions that have become whole; `None` at the end.
fn listen(asked: &mut Vec<u8>) -> io::Result<Option<Vec<Ask>>> {
    let mut buffer = [0; 16 * 1024];
    let count = rustix::io::read(io::stdin(), &mut buffer)?;
    if count == 0 {
        return Ok(None);
    }
    asked.extend_from_slice(&buffer[..count]);
    let whole = asked
        .iter()
        .rposition(|byte| *byte == b'\n')
        .map_or(0, |end| end + 1);
    let lines: Vec<u8> = asked.drain(..whole).collect();
    let asks = serde_json::Deserializer::from_slice(&lines).into_iter();
    Ok(Some(asks.collect::<Result<_, _>>()?))
}

/// Says all of it in one write.
fn speak(say: &mut Vec<Say>) -> io::Result<()> {
    if say.is_empty() {
        return Ok(());
    }
    let mut lines = Vec::new();
    for say in say.drain(..) {
        serde_json::to_writer(&mut lines, &say)?;
        lines.push(b'\n');
    }
    let mut out = io::stdout().lock();
    out.write_all(&lines)?;
    out.flush()
}
