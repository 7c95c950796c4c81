// Shows a listing's photos and videos on the whole screen, plays its music, and draws the first frames of its videos.
// parts/viewer.html has the elements. Without this script, each entry opens a page of its own.
(() => {
  "use strict";
  const viewer = document.getElementById("viewer");
  const stage = viewer.querySelector(".stage");
  const player = document.getElementById("player");
  const audio = player.querySelector("audio");
  const SWIPE_PIXELS_MIN = 60;
  const FRAME_MS = 10_000; // the longest wait for a video's first frame
  const SKIP_MS = 3000; // how long the player shows that it cannot play a track
  const FRAME_PIXELS = 400;
  const FRAMES_KEPT = 400;

  // The entries of some kinds in a listing, with a position among them. It goes on into the listing's other pages.
  class Series {
    constructor(kinds, row) {
      this.selector = kinds.map((kind) => `#list .file[data-kind=${kind}][data-show-url]`).join();
      this.items = this.itemsOf(document);
      this.at = [...document.querySelectorAll(this.selector)].indexOf(row);
      this.pages = { prev: this.pageOf(document, "prev"), next: this.pageOf(document, "next") };
    }

    itemsOf(page) {
      return [...page.querySelectorAll(this.selector)].map((row) => {
        const link = row.querySelector(".name");
        return { ...row.dataset, name: link.textContent, href: link.getAttribute("href") };
      });
    }

    pageOf(page, rel) {
      return page.querySelector(`#list .pager a[rel=${rel}]`)?.getAttribute("href");
    }

    get item() {
      return this.items[this.at];
    }

    has(rel) {
      return Boolean(this.items[this.at + (rel === "next" ? 1 : -1)] || this.pages[rel]);
    }

    // Returns whether the position has moved.
    async turn(rel) {
      const step = rel === "next" ? 1 : -1;
      while (!this.items[this.at + step] && this.pages[rel]) {
        const url = this.pages[rel];
        this.pages[rel] = null; // a second key press must not fetch the same page
        const textOf = (answer) => (answer.ok && !answer.redirected ? answer.text() : null);
        const text = await fetch(url, { headers: { "Ralnode-Refresh": "1" } }).then(textOf).catch(() => null);
        if (text === null) {
          this.pages[rel] = url;
          return false;
        }
        const page = new DOMParser().parseFromString(text, "text/html");
        const found = this.itemsOf(page);
        this.items = step > 0 ? [...this.items, ...found] : [...found, ...this.items];
        if (step < 0) this.at += found.length;
        this.pages[rel] = this.pageOf(page, rel);
      }
      if (!this.items[this.at + step]) return false;
      this.at += step;
      return true;
    }
  }

  const describe = (frame, series) => {
    frame.querySelector(".title").textContent = series.item.name;
    frame.querySelector(".details").href = series.item.href;
    frame.querySelector(".problem").hidden = true;
    for (const button of frame.querySelectorAll("[data-turn]")) button.ariaDisabled = String(!series.has(button.dataset.turn));
  };

  const release = (media) => { // a video that is only removed would go on loading
    media.removeAttribute("src");
    media.load?.();
  };

  // --- photos and videos ---

  let pictures = null;

  const showPicture = () => {
    const { kind, name, showUrl, previewUrl } = pictures.item;
    const media = document.createElement(kind === "image" ? "img" : "video");
    Object.assign(media, kind === "image" ? { alt: name, draggable: false } : { controls: true, autoplay: true, playsInline: true });
    media.onerror = () => { if (media.isConnected) viewer.querySelector(".problem").hidden = false; };
    media.src = previewUrl ?? showUrl;
    if (kind === "video") audio.pause();
    clearStage();
    stage.append(media);
    viewer.querySelector(".download").href = showUrl;
    viewer.querySelector(".download").download = name.split("/").at(-1);
    viewer.querySelector(".zoom").hidden = kind !== "image";
    describe(viewer, pictures);
  };

  const clearStage = () => {
    const media = stage.firstElementChild;
    stage.replaceChildren();
    stage.classList.remove("zoomed");
    if (media) release(media);
  };

  // The preview stays until the original is ready, and for good if the browser cannot decode the original.
  const loadOriginal = () => {
    const image = stage.querySelector("img");
    if (!image || image.dataset.hasOriginal || !pictures.item.previewUrl) return;
    image.dataset.hasOriginal = "yes";
    const original = Object.assign(new Image(), { src: pictures.item.showUrl });
    original.decode().then(() => { if (image.isConnected) image.src = original.src; }, () => {});
  };

  const toggleZoom = () => {
    if (!stage.querySelector("img")) return;
    if (stage.classList.toggle("zoomed")) loadOriginal();
    stage.scrollTo((stage.scrollWidth - stage.clientWidth) / 2, (stage.scrollHeight - stage.clientHeight) / 2);
  };

  const turnPicture = async (rel) => {
    if (await pictures.turn(rel) && viewer.open) showPicture();
  };

  const openViewer = (row) => {
    pictures = new Series(["image", "video"], row);
    history.pushState({ isViewer: true }, ""); // so that Back closes the viewer
    viewer.showModal();
    showPicture();
  };

  viewer.addEventListener("close", () => {
    clearStage();
    if (history.state?.isViewer) history.back();
  });
  addEventListener("popstate", () => viewer.close());
  document.addEventListener("viewchange", () => viewer.close());
  viewer.addEventListener("click", ({ target }) => {
    const rel = target.closest("[data-turn]")?.dataset.turn;
    if (rel) turnPicture(rel);
    else if (target.closest(".zoom, img")) toggleZoom();
  });
  document.addEventListener("keydown", (event) => {
    const rel = { ArrowLeft: "prev", ArrowRight: "next" }[event.key];
    if (!viewer.open || !rel || event.altKey || event.target.matches("video") || stage.matches(".zoomed")) return;
    event.preventDefault();
    turnPicture(rel);
  });
  visualViewport.addEventListener("resize", () => { if (viewer.open && visualViewport.scale > 1.01) loadOriginal(); });

  let swipeStart = null;
  stage.addEventListener("touchstart", ({ touches }) => {
    const isZooming = touches.length > 1 || visualViewport.scale > 1.01 || stage.matches(".zoomed");
    const video = stage.querySelector("video")?.getBoundingClientRect();
    const isSeeking = video && Math.abs(touches[0].clientY - video.bottom) < SWIPE_PIXELS_MIN;
    swipeStart = isZooming || isSeeking ? null : touches[0];
  }, { passive: true });
  stage.addEventListener("touchend", ({ changedTouches }) => {
    if (!swipeStart) return;
    const right = changedTouches[0].clientX - swipeStart.clientX;
    const down = changedTouches[0].clientY - swipeStart.clientY;
    if (Math.abs(right) >= Math.max(SWIPE_PIXELS_MIN, 2 * Math.abs(down))) turnPicture(right > 0 ? "prev" : "next");
  });

  // --- music ---

  let tracks = null;

  const playTrack = () => {
    player.hidden = false;
    describe(player, tracks);
    audio.src = tracks.item.showUrl;
    audio.play().catch(() => {}); // a file that cannot be played also sends "error"
  };

  const turnTrack = async (rel) => {
    if (await tracks.turn(rel) && !player.hidden) playTrack();
  };

  audio.addEventListener("ended", () => turnTrack("next"));
  audio.addEventListener("error", () => {
    const { item } = tracks;
    player.querySelector(".problem").hidden = false;
    setTimeout(() => { if (tracks.item === item) turnTrack("next"); }, SKIP_MS);
  });
  player.addEventListener("click", ({ target }) => {
    const rel = target.closest("[data-turn]")?.dataset.turn;
    if (rel) turnTrack(rel);
    if (!target.closest(".close")) return;
    player.hidden = true;
    release(audio);
  });

  // The capture comes before navigation.js, which would open the file's page.
  document.addEventListener("click", (event) => {
    const row = event.target.closest("#list .name")?.closest(".file[data-show-url]");
    if (!row || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    if (row.dataset.kind !== "audio") return openViewer(row);
    tracks = new Series(["audio"], row);
    playTrack();
  }, { capture: true });

  // --- first frames ---

  const frames = new Map(); // a canvas for each video's address and version, or null if it has no frame
  const visibleRows = new Set();
  let isDrawing = false;

  const readFrame = (url) => new Promise((resolve) => {
    const video = Object.assign(document.createElement("video"), { muted: true, preload: "metadata" });
    const end = (canvas) => {
      clearTimeout(timer);
      video.onerror = video.onloadeddata = null;
      release(video);
      resolve(canvas);
    };
    const timer = setTimeout(end, FRAME_MS, null);
    video.onerror = () => end(null);
    video.onloadeddata = () => {
      if (!video.videoWidth) return end(null);
      const scale = FRAME_PIXELS / Math.max(video.videoWidth, video.videoHeight);
      const canvas = Object.assign(document.createElement("canvas"), { className: "thumb", ariaHidden: "true" });
      Object.assign(canvas, { width: scale * video.videoWidth, height: scale * video.videoHeight });
      canvas.getContext("2d").drawImage(video, 0, 0, canvas.width, canvas.height);
      end(canvas);
    };
    video.src = url + "#t=0.1";
  });

  const drawFrames = async () => {
    if (isDrawing) return;
    isDrawing = true;
    for (const row of visibleRows) {
      visibleRows.delete(row);
      const key = `${row.dataset.showUrl} ${row.dataset.version}`;
      if (!frames.has(key)) frames.set(key, await readFrame(row.dataset.showUrl));
      if (frames.get(key) && row.isConnected) row.querySelector(".kind")?.replaceWith(frames.get(key));
      if (frames.size > FRAMES_KEPT) frames.delete(frames.keys().next().value);
    }
    isDrawing = false;
  };

  const watcher = new IntersectionObserver((changes) => {
    for (const { target, isIntersecting } of changes) visibleRows[isIntersecting ? "add" : "delete"](target);
    drawFrames();
  });

  const watchVideos = () => {
    watcher.disconnect();
    visibleRows.clear();
    for (const row of document.querySelectorAll("#list .file[data-kind=video][data-show-url]")) watcher.observe(row);
  };
  for (const name of ["viewchange", "listchange"]) document.addEventListener(name, watchVideos);
  watchVideos();
})();
