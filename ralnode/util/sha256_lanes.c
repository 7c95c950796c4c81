/* Computes the SHA-256 (FIPS 180-4) of up to eight messages at once. Each lane of a vector register holds one message.
 *
 * sha256.py loads this library, chooses a variant, and checks it against hashlib. The file needs GCC or Clang for x86-64:
 *
 *     cc -O2 -shared -fPIC -o libsha256_lanes.so.1 sha256_lanes.c
 *
 * The library's name must not end in ".so", or Python would take it for a module.
 */
#include <immintrin.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

enum { LANES = 8, CHUNK_BYTES = 64, DIGEST_BYTES = 32 };

/* One 32-bit word of each message. The operators of C apply to all lanes. */
typedef uint32_t Words __attribute__((vector_size(4 * LANES)));

static const uint32_t INITIAL_STATE[8] = {
    0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
};
static const uint32_t ROUND_CONSTANTS[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

#define ROTATE(x, n) ((x) >> (n) | (x) << (32 - (n)))
#define UNROLLED _Pragma("GCC unroll 16")
/* These functions are compiled once inside each variant, and so use that variant's instructions. */
#define SHARED static inline __attribute__((always_inline, target("avx2")))

/* Load eight big-endian words from `offset` of each message, so that `words[t]` has word t of all messages. */
SHARED void load_transposed(Words words[8], const uint8_t *const from[LANES], size_t offset) {
    const __m256i byte_order = _mm256_broadcastsi128_si256(_mm_set_epi64x(0x0c0d0e0f08090a0b, 0x0405060700010203));
    UNROLLED for (int half = 0; half < 2; half++) {
        __m256i rows[4];
        UNROLLED for (int lane = 0; lane < 4; lane++) {
            const __m128i low = _mm_loadu_si128((const __m128i *)(from[lane] + offset + 16 * half));
            const __m128i high = _mm_loadu_si128((const __m128i *)(from[lane + 4] + offset + 16 * half));
            rows[lane] = _mm256_shuffle_epi8(_mm256_set_m128i(high, low), byte_order);
        }
        const __m256i low01 = _mm256_unpacklo_epi32(rows[0], rows[1]), high01 = _mm256_unpackhi_epi32(rows[0], rows[1]);
        const __m256i low23 = _mm256_unpacklo_epi32(rows[2], rows[3]), high23 = _mm256_unpackhi_epi32(rows[2], rows[3]);
        words[4 * half + 0] = (Words)_mm256_unpacklo_epi64(low01, low23);
        words[4 * half + 1] = (Words)_mm256_unpackhi_epi64(low01, low23);
        words[4 * half + 2] = (Words)_mm256_unpacklo_epi64(high01, high23);
        words[4 * half + 3] = (Words)_mm256_unpackhi_epi64(high01, high23);
    }
}

/* Run the compression function over `chunk_count` chunks of each message. The variables have the standard's names. */
SHARED void compress(Words state[8], const uint8_t *const from[LANES], size_t chunk_count) {
    for (size_t offset = 0; offset < chunk_count * CHUNK_BYTES; offset += CHUNK_BYTES) {
        Words w[16];
        load_transposed(w, from, offset);
        load_transposed(w + 8, from, offset + 32);
        Words a = state[0], b = state[1], c = state[2], d = state[3];
        Words e = state[4], f = state[5], g = state[6], h = state[7];
        for (int first = 0; first < 64; first += 16) {
            UNROLLED for (int t = 0; t < 16; t++) {
                if (first > 0) {
                    const Words x = w[(t + 1) % 16], y = w[(t + 14) % 16];
                    const Words sigma0 = ROTATE(x, 7) ^ ROTATE(x, 18) ^ x >> 3;
                    const Words sigma1 = ROTATE(y, 17) ^ ROTATE(y, 19) ^ y >> 10;
                    w[t] += sigma0 + w[(t + 9) % 16] + sigma1;
                }
                const Words sum0 = ROTATE(a, 2) ^ ROTATE(a, 13) ^ ROTATE(a, 22);
                const Words sum1 = ROTATE(e, 6) ^ ROTATE(e, 11) ^ ROTATE(e, 25);
                const Words choice = g ^ (e & (f ^ g));
                const Words majority = b ^ ((a ^ b) & (b ^ c));
                const Words t1 = h + ROUND_CONSTANTS[first + t] + w[t] + choice + sum1;
                const Words t2 = sum0 + majority;
                h = g, g = f, f = e, e = d + t1, d = c, c = b, b = a, a = t1 + t2;
            }
        }
        state[0] += a, state[1] += b, state[2] += c, state[3] += d;
        state[4] += e, state[5] += f, state[6] += g, state[7] += h;
    }
}

typedef void Compress(Words state[8], const uint8_t *const from[LANES], size_t chunk_count);

__attribute__((target("avx2")))
static void compress_avx2(Words state[8], const uint8_t *const from[LANES], size_t chunk_count) {
    compress(state, from, chunk_count);
}

/* The registers are as wide as those of AVX2, but a rotation and a function of three inputs take one instruction. */
__attribute__((target("avx2,avx512vl")))
static void compress_avx512(Words state[8], const uint8_t *const from[LANES], size_t chunk_count) {
    compress(state, from, chunk_count);
}

/* The progress of one message. Its whole chunks are read in place, and then its padded end is read from `tail`. */
typedef struct {
    const uint8_t *next;
    size_t chunks_left; /* counted from `next`; 0 once the message is finished */
    size_t tail_chunks; /* 0 once `next` points into the tail */
    uint8_t tail[2 * CHUNK_BYTES];
} Lane;

static void enter_tail(Lane *lane) {
    lane->next = lane->tail;
    lane->chunks_left = lane->tail_chunks;
    lane->tail_chunks = 0;
}

static void begin(Lane *lane, const uint8_t *message, size_t size_bytes) {
    const size_t rest_bytes = size_bytes % CHUNK_BYTES;
    lane->next = message;
    lane->chunks_left = size_bytes / CHUNK_BYTES;
    lane->tail_chunks = rest_bytes + 1 + 8 <= CHUNK_BYTES ? 1 : 2;
    memset(lane->tail, 0, sizeof lane->tail);
    memcpy(lane->tail, message + size_bytes - rest_bytes, rest_bytes);
    lane->tail[rest_bytes] = 0x80;
    const uint64_t size_bits = __builtin_bswap64((uint64_t)size_bytes * 8);
    memcpy(lane->tail + lane->tail_chunks * CHUNK_BYTES - 8, &size_bits, 8);
    if (lane->chunks_left == 0) enter_tail(lane);
}

static void write_digest(const Words state[8], size_t lane, uint8_t *digest) {
    for (int i = 0; i < 8; i++) {
        const uint32_t word = __builtin_bswap32(state[i][lane]);
        memcpy(digest + 4 * i, &word, 4);
    }
}

/* Each pass runs until the nearest end of a message or a tail. An idle lane hashes a busy lane's input, and its
 * result is ignored. */
static void hash(Compress *run, const uint8_t *const *messages, const size_t *sizes, size_t count, uint8_t *digests) {
    Lane lanes[LANES] = {0};
    Words state[8];
    for (size_t at = 0; at < LANES; at++) {
        if (at < count) begin(&lanes[at], messages[at], sizes[at]);
        for (int i = 0; i < 8; i++) state[i][at] = INITIAL_STATE[i];
    }
    for (;;) {
        const Lane *nearest = NULL;
        for (const Lane *lane = lanes; lane < lanes + LANES; lane++) {
            if (lane->chunks_left && (!nearest || lane->chunks_left < nearest->chunks_left)) nearest = lane;
        }
        if (!nearest) return;

        const size_t chunk_count = nearest->chunks_left;
        const uint8_t *from[LANES];
        for (size_t at = 0; at < LANES; at++) from[at] = lanes[at].chunks_left ? lanes[at].next : nearest->next;
        run(state, from, chunk_count);

        for (size_t at = 0; at < LANES; at++) {
            Lane *lane = &lanes[at];
            if (lane->chunks_left == 0) continue;
            lane->next += chunk_count * CHUNK_BYTES;
            lane->chunks_left -= chunk_count;
            if (lane->chunks_left == 0) enter_tail(lane);
            if (lane->chunks_left == 0) write_digest(state, at, digests + DIGEST_BYTES * at);
        }
    }
}

/* Each variant has two functions. The first tells whether this processor can run the second, which hashes `count`
 * messages, at most eight, and writes 32 bytes for each to `digests`. */

int has_avx2(void) {
    return __builtin_cpu_supports("avx2");
}

void sha256_avx2(const uint8_t *const *messages, const size_t *sizes, size_t count, uint8_t *digests) {
    hash(compress_avx2, messages, sizes, count, digests);
}

int has_avx512(void) {
    return __builtin_cpu_supports("avx2") && __builtin_cpu_supports("avx512vl");
}

void sha256_avx512(const uint8_t *const *messages, const size_t *sizes, size_t count, uint8_t *digests) {
    hash(compress_avx512, messages, sizes, count, digests);
}
