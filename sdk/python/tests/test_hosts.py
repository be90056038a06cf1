"""The client under real gunicorn, uWSGI, RQ and multiprocessing."""

import shutil
import socket
import ssl
import subprocess
from urllib.request import urlopen

from support import PATIENCE, GatewayTest, kill

GUNICORN = "gunicorn --bind fd://{fd} --workers 2 --timeout 600 --preload"
UWSGI = "--http-socket fd://{fd} --processes 2 --need-app --die-on-term --module service"


class WebServerTest(GatewayTest):
    def serve(self, command: str) -> subprocess.Popen[bytes]:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            return self.start(*command.format(fd=listener.fileno()).split(), fds=[listener.fileno()])

    def serve_without_threads(self) -> subprocess.Popen[bytes]:
        """From 2.0.27 on, uWSGI always has threads. Debian 12 has an earlier release."""
        program = shutil.which("uwsgi_python3")
        if not program or b"true by default" in subprocess.run([program, "--help"], capture_output=True).stdout:
            print("\nNOT TESTED: uWSGI without threads needs the package uwsgi-plugin-python3 of Debian 12")
            self.skipTest("no uWSGI before 2.0.27")
        self.env["PYTHONHOME"] = "/usr"  # and not that of the first Python in the path
        return self.serve(f"{program} {UWSGI} --master")

    def get(self, path: str = "/") -> str:
        with urlopen(self.url + path, timeout=PATIENCE) as response:
            return str(response.read().decode())

    def buy(self, orders: int) -> set[str]:
        """Return the workers that have answered."""
        return {self.get() for _ in range(orders)}

    def use_tls(self) -> None:
        command = "openssl req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=gateway"
        self.assertEqual(self.start(*command.split(), "-addext", "subjectAltName=IP:127.0.0.1").wait(PATIENCE), 0)
        self.gateway.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.gateway.tls.load_cert_chain(self.root / "cert.pem", self.root / "key.pem")
        self.env.update(SPEX_URL=self.gateway.url.replace("http", "https"), SPEX_CA="cert.pem")

    def test_gevent_patches_after_the_fork(self) -> None:
        self.serve(f"{GUNICORN} -k gevent service")
        self.buy(10)
        self.assert_paid(10)
        self.assertEqual(self.get("/ship"), "ok")

    def test_gevent_with_tls_and_a_directory(self) -> None:
        self.use_tls()
        self.use_directory()
        self.test_gevent_patches_after_the_fork()

    def test_gevent_patches_before_the_fork(self) -> None:
        (self.root / "gunicorn.conf.py").write_text("from gevent import monkey\nmonkey.patch_all()\n")
        self.env["SELL_AT_IMPORT"] = "1"
        self.serve(f"{GUNICORN} -k gevent service")
        self.buy(10)
        self.assert_paid(11)
        self.assertEqual(len(self.gateway.steps), 33, "a worker has sent the steps of the master")

    def test_recycled_workers_do_not_wait_in_an_outage(self) -> None:
        self.use_directory()
        self.gateway.down = True
        self.serve(f"{GUNICORN} --max-requests 2 service")
        self.assertGreaterEqual(len(self.buy(10)), 5)
        self.assertGreater(self.gateway.refusals, 0)
        self.gateway.down = False
        self.buy(4)  # one of these orders goes to a new worker
        self.assert_paid(14)

    def test_uwsgi_with_threads(self) -> None:
        self.serve(f"uwsgi {UWSGI} --master --enable-threads --threads 2")
        self.buy(10)
        self.assert_paid(10)
        self.assertNotIn("spex:", self.log.read_text())

    def test_uwsgi_with_a_directory_and_steps_in_the_master(self) -> None:
        self.use_directory()
        self.env["SELL_AT_IMPORT"] = "1"
        self.serve(f"uwsgi {UWSGI} --master --enable-threads")
        self.buy(10)
        self.assert_paid(11)
        self.assertEqual(self.get("/ship"), "ok")

    def test_uwsgi_without_threads(self) -> None:
        self.serve_without_threads()
        self.buy(5)
        self.assert_paid(5)
        self.assertEqual(self.get("/ship"), "ok")
        self.assertIn("start uWSGI with --enable-threads", self.log.read_text())

    def test_uwsgi_without_threads_serves_in_an_outage(self) -> None:
        self.use_directory()
        self.gateway.down = True
        server = self.serve_without_threads()
        self.buy(10)
        self.assertIn(self.gateway.refusals, range(1, 30))
        kill(server)
        self.gateway.down = False
        self.client(self.queue)
        self.assert_paid(10)


class ForkTest(GatewayTest):
    def fork_during_a_request(self, moment: str) -> None:
        """Under gevent, the child has a copy of the thread that makes the request. Here the child gets to run first."""
        self.run_python(f"""
            from os import waitpid  # unlike that of gevent, it lets no other thread run
            from gevent import monkey
            monkey.patch_all()
            import gevent, os, socket
            from http.client import HTTPConnection
            from spex_client._transport import Endpoints, Transport

            server = socket.create_server(("127.0.0.1", 0))
            url = "http://127.0.0.1:%d" % server.getsockname()[1]
            reached, forked, connect = gevent.event.Event(), gevent.event.Event(), HTTPConnection.connect

            def connect_slowly(connection):
                connect(connection)
                reached.set()
                if {moment!r} == "connecting":
                    forked.wait()

            HTTPConnection.connect = connect_slowly
            request = gevent.spawn(Transport(Endpoints(url, None, None, None, None)).request, "/")
            peer, _ = server.accept()
            reached.wait()
            child = os.fork()
            forked.set()
            if child == 0:
                peer.sendall(b"HTTP/1.0 200 OK\\r\\nContent-Length: 2\\r\\n\\r\\n{{}}")
                request.join()
                os._exit(int(request.successful()))
            assert waitpid(child, 0)[1] == 0, "the child has taken the response"
            assert request.get() == {{}}
            assert peer.recv(4096).count(b"GET") == 1""")

    def test_a_child_sends_nothing_on_the_connection_of_its_parent(self) -> None:
        self.fork_during_a_request("connecting")

    def test_a_child_leaves_the_response_to_its_parent(self) -> None:
        self.fork_during_a_request("waiting")


class JobTest(GatewayTest):
    def work_with_rq(self, preload: str = "pass") -> None:
        self.start("redis-server", "--port", "0", "--unixsocket", "redis.sock", "--save", "")
        self.until(lambda: "ready to accept" in self.log.read_text().lower())
        self.run_python(f"""
            import redis, rq
            {preload}
            queue = rq.Queue(connection=redis.Redis(unix_socket_path="redis.sock"))
            jobs = [queue.enqueue("service.sell") for _ in range(3)]
            rq.Worker([queue], connection=queue.connection).work(burst=True)
            assert all(job.is_finished for job in jobs)""")

    def test_rq_without_a_directory(self) -> None:
        self.work_with_rq()
        self.assert_paid(3)

    def test_rq_with_a_directory(self) -> None:
        self.use_directory()
        self.work_with_rq(preload="import service")
        self.assert_paid(3)
        self.assertEqual(list(self.queue.iterdir()), [])

    def test_rq_goes_on_in_an_outage_and_logs_the_loss(self) -> None:
        self.gateway.down = True
        self.work_with_rq()
        self.assertEqual(self.log.read_text().count("3 unsent steps are lost"), 3)

    def work_with_pool(self) -> None:
        self.run_python("""
            import multiprocessing, service
            with multiprocessing.Pool(2) as pool:
                pool.map(service.sell, range(10))""")

    def test_the_parent_sends_what_a_pool_has_left(self) -> None:
        self.use_directory()
        self.work_with_pool()
        self.assert_paid(10)
        self.assertEqual(self.log.read_text(), "")

    def test_a_pool_without_a_directory_warns(self) -> None:
        self.work_with_pool()
        self.assertIn("set SPEX_QUEUE_DIR, or call flush", self.log.read_text())
        self.assertIn("Celery", self.log.read_text())

    def test_gevent_patches_a_process_whose_client_runs(self) -> None:
        self.run_python("""
            import gevent.monkey, service
            service.sell()
            gevent.monkey.patch_all()
            gevent.joinall([gevent.spawn(service.sell) for _ in range(3)], raise_error=True)
            assert service.spex.close(600)
            service.sell()""")
        self.assert_paid(5)

    def test_the_thread_that_sends_imports_nothing(self) -> None:
        """If gevent patches the process during such an import, the thread cannot release the lock of the module."""
        self.run_python("""
            import sys, threading, service
            imported = []
            def note(event, args):
                if event == "import" and threading.current_thread() is not threading.main_thread():
                    imported.append(args[0])
            sys.addaudithook(note)
            service.sell()
            assert service.spex.close(600)
            assert not imported, imported""")
        self.assert_paid(1)

    def test_steps_after_close_and_after_the_exit_handler_arrive(self) -> None:
        self.run_python("""
            import atexit
            atexit.register(lambda: service.sell())
            import service
            service.sell()
            service.spex.close(60)
            service.sell()""")
        self.assert_paid(3)

    def test_an_exit_gives_up_on_a_silent_server_if_the_steps_are_on_disk(self) -> None:
        self.use_directory()
        with socket.create_server(("127.0.0.1", 0)) as silent:
            self.env["SPEX_URL"] = f"http://127.0.0.1:{silent.getsockname()[1]}"
            self.run_python("""
                import service
                from spex_client import _courier, _transport
                _courier.EXIT_WAIT_ON_DISK = 0.05
                _transport.TIMEOUT = 600
                service.sell()""")
        self.assertIn("stay in the directory", self.log.read_text())
