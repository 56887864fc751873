//! Measures an HTTP/2 upload from a distant client.
//!
//! A relay delays the bytes in both directions and buffers all of them, so only the proxy's windows limit the rate.

use crate::peers::proxies::{Place, SITE};
use anyhow::Result;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};
use swarm_tests::space::Space;

const UPLOAD_BYTES: u64 = 30_000_000;
const ONE_WAY: Duration = Duration::from_millis(50);

/// Bytes, and when they arrive.
type Packet = (Instant, Vec<u8>);

/// Returns MB/s.
pub fn rate(place: &Place<'_>, port: u16) -> Result<f64> {
    File::create(place.dir.join("upload"))?.set_len(UPLOAD_BYTES)?;
    let open = || Ok((TcpListener::bind("127.0.0.1:0")?, TcpStream::connect(("127.0.0.1", port))?));
    let (listener, proxy) = Space::in_net(&place.space.path(&place.netns), open)?;
    let relay_port = listener.local_addr()?.port();
    thread::spawn(move || relay(&listener, &proxy));
    let dir = place.dir.display();
    let seconds = place.sh(&format!(
        "curl -fsS --http2 --noproxy '*' --cacert {dir}/certificate.pem -T {dir}/upload -o /dev/null -w '%{{time_total}}' \
         --connect-to ::127.0.0.1:{relay_port} https://{SITE}/upload"
    ))?;
    Ok(UPLOAD_BYTES as f64 / 1e6 / seconds.parse::<f64>()?)
}

fn relay(listener: &TcpListener, proxy: &TcpStream) -> io::Result<()> {
    let (client, _) = listener.accept()?;
    delay(client.try_clone()?, proxy.try_clone()?);
    delay(proxy.try_clone()?, client);
    Ok(())
}

fn delay(source: TcpStream, sink: TcpStream) {
    let (sender, receiver) = channel();
    thread::spawn(move || collect(source, &sender));
    thread::spawn(move || deliver(receiver, sink));
}

fn collect(mut source: TcpStream, packets: &Sender<Packet>) -> Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    while let length @ 1.. = source.read(&mut buffer)? {
        packets.send((Instant::now() + ONE_WAY, buffer[..length].to_vec()))?;
    }
    Ok(())
}

fn deliver(packets: Receiver<Packet>, mut sink: TcpStream) -> Result<()> {
    sink.set_nodelay(true)?;
    for (arrival, bytes) in packets {
        crate::interrupt::wait(arrival.saturating_duration_since(Instant::now()))?;
        sink.write_all(&bytes)?;
    }
    Ok(sink.shutdown(Shutdown::Write)?)
}
