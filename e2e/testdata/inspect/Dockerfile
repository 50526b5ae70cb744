FROM debian:12
WORKDIR /work
RUN echo 7 >factor
